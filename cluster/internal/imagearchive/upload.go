package imagearchive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ciaocloud/ciao/cluster"
)

// OpenUpload finds the image in an upload that a controller has accepted. It returns nil for a
// plain file system.
func OpenUpload(ctx context.Context, file *os.File, format cluster.ImageFormat) (*Image, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	image, err := Open(ctx, file, info.Size())
	switch {
	// Earlier releases took OCI archives for file systems.
	case format == cluster.FormatTar && (err != nil || image.Format != cluster.FormatOCIArchive):
		return nil, ctx.Err()
	case errors.Is(err, ErrNoImage):
		return nil, fmt.Errorf("%w: %w; upload it again", cluster.ErrInvalid, err)
	}
	return image, err
}

// Pipe passes what write produces to read, such as [Image.WriteFiles] to tar(1). A fault of the
// image outranks read's error, which only follows from it.
func Pipe(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		w.CloseWithError(err)
		written <- err
	}()
	err := read(r)
	r.Close() // read may have stopped early
	if fault := <-written; errors.Is(fault, cluster.ErrInvalid) {
		return fault
	}
	return err
}
