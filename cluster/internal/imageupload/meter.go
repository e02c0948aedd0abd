package imageupload

import (
	"context"
	"io"
)

// A Meter shows the progress of a long transfer.
type Meter interface {
	// Show is called after every read, so it must be cheap. A total of 0 is unknown.
	Show(doing string, done, total int64)
	// Clear removes what was shown.
	Clear()
}

// Watch returns a reader that ends with the context and reports to the meter, counting from done.
func Watch(ctx context.Context, r io.Reader, meter Meter, doing string, done, total int64) io.Reader {
	return readerFunc(func(data []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		n, err := r.Read(data)
		done += int64(n)
		meter.Show(doing, done, total)
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(data []byte) (int, error) { return f(data) }
