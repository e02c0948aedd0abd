package portforward

import (
	"context"
	"errors"
	"io"
)

// Pipe forwards one connection, which reads from in and writes to f.Out. It returns when the
// instance closes the connection, even if in has not ended, so that the caller's parent sees that.
func (f *Forwarder) Pipe(ctx context.Context, port uint16, in io.Reader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := f.Forward(ctx, port, pipe{in, f.Out, cancel})
	if errors.Is(context.Cause(ctx), io.EOF) {
		return nil
	}
	return err
}

// pipe is a stream.Duplex that leaves its reader and writer open.
type pipe struct {
	io.Reader
	io.Writer
	end context.CancelCauseFunc
}

func (pipe) Close() error { return nil }

func (p pipe) CloseWrite() error {
	p.end(io.EOF)
	return nil
}
