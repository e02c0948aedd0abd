package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// CreateImage creates an image, whose content is then uploaded.
func (c *Client) CreateImage(ctx context.Context, request api.CreateImage) (api.Image, error) {
	return exchange[api.Image](ctx, c, http.MethodPost, "images", nil, request)
}

// Images lists the tenant's and the public images.
func (c *Client) Images(ctx context.Context) ([]api.Image, error) {
	return all[api.Image](ctx, c, "images", nil)
}

// Image shows one, by id or name.
func (c *Client) Image(ctx context.Context, ref string) (api.Image, error) {
	return get[api.Image](ctx, c, "images/"+url.PathEscape(ref), nil)
}

// UpdateImage gives an image another name, or that of one which it takes the place of.
func (c *Client) UpdateImage(ctx context.Context, ref string, update api.UpdateImage) (api.Image, error) {
	return exchange[api.Image](ctx, c, http.MethodPatch, "images/"+url.PathEscape(ref), nil, update)
}

// DeleteImage deletes an image that nothing uses.
func (c *Client) DeleteImage(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, "images/"+url.PathEscape(ref), nil, nil, nil)
}

// verifyTimeout is how long a controller may take to verify an image that it has received.
const verifyTimeout = 10 * time.Minute

// UploadImage uploads an image's content, starting at offset, which must equal the number of bytes
// already uploaded. It times out if the controller accepts no data for 30 seconds, or does not
// respond within 10 minutes after the upload ends. If the error is cluster.ErrUnavailable or
// cluster.ErrTimeout, the caller can resume the upload.
func (c *Client) UploadImage(ctx context.Context, ref string, offset int64, content io.Reader) (api.Image, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	body := &uploadBody{content: content, timer: time.AfterFunc(silence, func() { cancel(errSilent) })}
	defer body.timer.Stop()
	request, err := c.request(ctx, http.MethodPut, "images/"+url.PathEscape(ref)+"/content", values("offset", strconv.FormatInt(offset, 10)), nil)
	if err != nil {
		return api.Image{}, err
	}
	request.Body = io.NopCloser(body)
	request.Header.Set("Content-Type", "application/octet-stream")
	var image api.Image
	response, err := c.do(request)
	if err == nil {
		defer response.Body.Close()
		err = c.decode(response, &image)
	}
	switch {
	case !errors.Is(context.Cause(ctx), errSilent):
		return image, err
	case body.sent.Load():
		return image, failed(cluster.ErrTimeout, "the controller at %s did not verify the image within %s: check its state with `ciao list images`", c.Address(), verifyTimeout)
	}
	return image, failed(cluster.ErrTimeout, "the controller at %s accepted no data for %s: try again to resume the upload", c.Address(), silence)
}

// uploadBody resets the upload's timer whenever the transport asks for more data.
type uploadBody struct {
	content io.Reader
	timer   *time.Timer
	sent    atomic.Bool // all content has been read
}

func (b *uploadBody) Read(data []byte) (int, error) {
	b.timer.Reset(silence)
	n, err := b.content.Read(data)
	if errors.Is(err, io.EOF) {
		b.sent.Store(true)
		b.timer.Reset(verifyTimeout)
	}
	return n, err
}

// DownloadImage writes the content of an image to w. What w holds after an error is not all of it.
func (c *Client) DownloadImage(ctx context.Context, ref string, w io.Writer) error {
	ctx, alive, stop := listen(ctx)
	defer stop()
	err := c.download(ctx, "images/"+url.PathEscape(ref)+"/content", w, alive)
	if errors.Is(context.Cause(ctx), errSilent) || errors.Is(err, errBroken) && ctx.Err() == nil {
		return failed(cluster.ErrUnavailable, "the content of image %q broke off: try again", ref)
	}
	if errors.Is(err, errBroken) {
		return context.Cause(ctx)
	}
	return err
}
