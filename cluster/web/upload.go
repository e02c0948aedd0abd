package web

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Bounds of an upload, which is exempt from those of other forms. The server ends one that stalls
// (httplimit.SlowWriters).
const (
	uploadTime   = 24 * time.Hour
	checkTime    = time.Hour       // for the controller to verify the content
	drainTime    = 2 * time.Minute // for the rest of a refused upload
	cleanUpTime  = time.Minute
	maxFormStart = 64 << 10 // bytes before the file
)

// serveUpload streams the file of a multipart form to the API.
func serveUpload(r *request) error {
	body := &uploadBody{body: r.Body, left: r.ContentLength, ended: r.Context().Err}
	// A browser that leaves, or a shutdown, fails the body. The clean-up must outlive both.
	r.Request = r.WithContext(context.WithoutCancel(r.Context()))
	r.Form, r.PostForm = url.Values{}, url.Values{}
	image, err := receiveImage(r, body)
	if r.May("create-image") {
		body.drain()
	}
	ctx, cancel := context.WithTimeout(r.Context(), cleanUpTime)
	defer cancel()
	r.Request = r.WithContext(ctx)
	result := imagePages.done(r, image, "was uploaded")
	if r.Value("for") == "vm" && bootable(image) {
		result.to = vmFrom(r, image)
	}
	if err == nil && r.URL.Query().Has("scripted") { // following a redirect would use up the notice
		r.announce(result)
		r.w.Header().Set("Location", result.to)
		r.w.WriteHeader(http.StatusCreated)
		return nil
	}
	return r.conclude(result, err, newImageForm)
}

func receiveImage(r *request, body *uploadBody) (api.Image, error) {
	if err := r.need("create-image"); err != nil {
		return api.Image{}, err
	}
	file, size, err := openUpload(r, body)
	if err != nil {
		_, failure := body.stop()
		return api.Image{}, cmp.Or(failure, err)
	}
	if err := r.sameTenant(r.Value(tenantField)); err != nil {
		return api.Image{}, err
	}
	digest, err := digestOf(r)
	if err != nil {
		return api.Image{}, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), uploadTime+checkTime)
	defer cancel()
	wanted := uploaded(r)
	c := imagePages.untyped.clientFor(r, wanted)
	created, err := c.CreateImage(ctx, api.CreateImage{Name: wanted.Name, Visibility: wanted.Visibility, Bytes: size, Digest: digest, Architecture: wanted.Architecture})
	if err != nil {
		return api.Image{}, err
	}
	image, err := c.UploadImage(ctx, created.ID, 0, file)
	if image.State == cluster.ImageActive {
		return image, nil
	}
	complete, failure := body.stop()
	if err = cmp.Or(failure, err); transient(err) && complete {
		image, err = awaitCheck(ctx, c, created.ID, err)
	}
	if err == nil && image.State != cluster.ImageActive {
		err = invalid("the file must be the last field of the form; reload the page and try again")
	}
	if err != nil {
		return api.Image{}, discardImage(r.Context(), c, created, err)
	}
	return image, nil
}

// openUpload reads the fields before the file into r.Form. The API needs the file's size in
// advance, and a form without script does not state it. The file is the last part, so its size is
// the request's length without the bytes before it and the closing delimiter.
func openUpload(r *request, body io.Reader) (file io.Reader, size int64, err error) {
	_, parameters, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	boundary := parameters["boundary"]
	if boundary == "" || r.ContentLength < 0 {
		return nil, 0, invalid("an upload must be a multipart form with a Content-Length; if a proxy removes that, use `ciao create image`")
	}
	start := make([]byte, min(r.ContentLength, maxFormStart))
	if _, err := io.ReadFull(body, start); err != nil {
		return nil, 0, err
	}
	parts, rest := multipart.NewReader(bytes.NewReader(start), boundary), start
	for {
		part, err := parts.NextRawPart()
		if err != nil {
			return nil, 0, invalid("the form has no file; choose one")
		}
		_, rest, _ = bytes.Cut(rest, []byte("--"+boundary+"\r\n"))
		_, rest, _ = bytes.Cut(rest, []byte("\r\n\r\n"))
		if part.FormName() == "file" {
			break
		}
		value, _ := io.ReadAll(part) // after an error there is no next part
		r.Form.Add(part.FormName(), string(value))
	}
	end := "\r\n--" + boundary + "--\r\n"
	if size = r.ContentLength - int64(len(start)-len(rest)+len(end)); size <= 0 {
		return nil, 0, invalid("the file is empty, or none was chosen; choose an image file")
	}
	// The multipart reader ends the file at its real end, so a wrong size cannot corrupt the image.
	head := strings.NewReader("--" + boundary + "\r\n\r\n")
	file, err = multipart.NewReader(io.MultiReader(head, bytes.NewReader(rest), bufio.NewReaderSize(body, 256<<10)), boundary).NextRawPart()
	if err != nil {
		return nil, 0, invalid("the form cannot be read (%v); reload the page and try again", err)
	}
	return batched{file}, size, nil
}

// batched joins the multipart reader's pieces of 4 KiB, each of which would become a frame and a
// system call of its own. It does not hold back a slow upload.
type batched struct{ io.Reader }

func (b batched) Read(data []byte) (n int, err error) {
	for began := time.Now(); n < len(data) && err == nil && time.Since(began) < time.Second; {
		var more int
		more, err = b.Reader.Read(data[n:])
		n += more
	}
	return n, err
}

// awaitCheck follows an upload that was sent whole but not answered, because verifying a large
// archive takes longer than the client waits.
func awaitCheck(ctx context.Context, c *client.Client, id string, unanswered error) (api.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	for lacking := false; ; {
		image, err := c.Image(ctx, id)
		switch {
		case err != nil || image.State == cluster.ImageActive:
			return image, err
		case image.Reason != "":
			return image, invalid("%s", strings.TrimPrefix(image.Reason, cluster.ErrInvalid.Error()+": "))
		case image.Uploaded < image.Bytes && lacking, wait.Sleep(ctx, time.Second) != nil:
			return image, unanswered
		}
		lacking = image.Uploaded < image.Bytes // once, it may be between its check and its commit
	}
}

// discardImage deletes the image that this request created, by its id, so that it holds neither its
// name nor quota.
func discardImage(ctx context.Context, c *client.Client, image api.Image, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTime)
	defer cancel()
	err := c.DeleteImage(ctx, image.ID)
	for transient(err) && wait.Sleep(ctx, time.Second) == nil {
		err = c.DeleteImage(ctx, image.ID)
	}
	if err == nil || errors.Is(err, cluster.ErrNotFound) {
		return cause
	}
	problem := *api.ProblemOf(cause)
	problem.Detail += "; the unfinished image " + image.Name + " remains, so delete it before you try again"
	return &problem
}

// uploadBody remembers why a request's body ended. The HTTP client may still be reading it after
// its own request has failed, hence the lock.
type uploadBody struct {
	body  io.Reader
	ended func() error // of the request's context

	mu      sync.Mutex
	left    int64 // bytes
	err     error
	stopped bool
}

func (b *uploadBody) Read(data []byte) (n int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return 0, io.ErrClosedPipe
	}
	if b.err = cmp.Or(b.err, b.ended()); b.err == nil {
		n, b.err = b.body.Read(data)
		b.left -= int64(n)
	}
	return n, b.err
}

// stop ends all reading. It reports whether the whole file has arrived, or else the browser's
// fault.
func (b *uploadBody) stop() (complete bool, failure error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	switch {
	case b.err == nil || b.err == io.EOF:
		return b.left <= int64(len("--\r\n")), nil
	case errors.Is(b.err, os.ErrDeadlineExceeded):
		return false, fmt.Errorf("%w: the upload stalled, so it was cancelled; check the connection and try again", cluster.ErrTimeout)
	}
	return false, invalid("the upload was interrupted; try again")
}

// drain discards the rest of the body, because a browser whose request is cut off shows a network
// error instead of the response.
func (b *uploadBody) drain() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	for end := time.Now().Add(drainTime); b.err == nil && time.Now().Before(end); {
		_, b.err = io.CopyN(io.Discard, b.body, 32<<10)
		b.err = cmp.Or(b.err, b.ended())
	}
}
