// Package imageupload sends a file to the cluster as an image, and resumes after interruptions.
// Start reading at [File].
package imageupload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/wait"
)

// File creates an image and uploads its content, or resumes an interrupted upload of the same
// content. The request has the size and digest of the file.
func File(ctx context.Context, c *client.Client, request api.CreateImage, file io.ReadSeeker, meter Meter) (api.Image, error) {
	image, err := c.CreateImage(ctx, request)
	if errors.Is(err, cluster.ErrExists) {
		image, err = begun(ctx, c, request, err)
	}
	if err != nil {
		return api.Image{}, err
	}
	return sendRest(ctx, c, image, file, meter)
}

// begun returns the image of that name if an upload of the same content was interrupted.
func begun(ctx context.Context, c *client.Client, request api.CreateImage, exists error) (api.Image, error) {
	image, err := c.Image(ctx, request.Name)
	if err != nil || image.State != cluster.ImageUploading || image.Digest != request.Digest || image.Bytes != request.Bytes ||
		request.Architecture != "" && image.Architecture != request.Architecture {
		return api.Image{}, exists
	}
	return image, nil
}

// attempts is how often an interrupted upload is tried.
const attempts = 5

// checkPolls is for how many seconds an upload waits while a large image is checked and copied.
const checkPolls = 3600

func sendRest(ctx context.Context, c *client.Client, image api.Image, file io.ReadSeeker, meter Meter) (api.Image, error) {
	for attempt, checking := 1, 0; ; attempt++ {
		if _, err := file.Seek(image.Uploaded, io.SeekStart); err != nil {
			return image, err
		}
		uploaded, err := c.UploadImage(ctx, image.ID, image.Uploaded, Watch(ctx, file, meter, "uploading", image.Uploaded, image.Bytes))
		if err == nil && uploaded.State == cluster.ImageActive {
			return uploaded, nil
		}
		if errors.Is(err, cluster.ErrConflict) && image.Uploaded == image.Bytes && checking < checkPolls {
			attempt, checking = 1, checking+1 // the content is still being checked or copied
		} else if errors.Is(err, cluster.ErrConflict) && attempt < attempts && displaced(ctx, c, &image) {
			continue
		} else if err != nil && !errors.Is(err, cluster.ErrUnavailable) && !errors.Is(err, cluster.ErrTimeout) || attempt == attempts {
			if err != nil && ctx.Err() != nil {
				return image, fmt.Errorf("%w; %w", err, ctx.Err())
			}
			return image, cmp.Or(err, ctx.Err())
		}
		if wait.Sleep(ctx, time.Duration(attempt)*time.Second) != nil {
			return image, context.Cause(ctx)
		}
		if now, err := c.Image(ctx, image.ID); err == nil {
			image = now
		}
		if image.State == cluster.ImageActive { // only the response was lost
			return image, nil
		}
		if checking > 0 && image.Reason != "" && image.Uploaded == 0 {
			return image, fmt.Errorf("image %q: %w: %s", image.Name, cluster.ErrInvalid, strings.TrimPrefix(image.Reason, cluster.ErrInvalid.Error()+": "))
		}
	}
}

// displaced reports whether an upload must continue from another offset, because it has reached
// another controller, and updates the image if so.
func displaced(ctx context.Context, c *client.Client, image *api.Image) bool {
	now, err := c.Image(ctx, image.ID)
	if err != nil || now.Uploaded == image.Uploaded {
		return false
	}
	*image = now
	return true
}
