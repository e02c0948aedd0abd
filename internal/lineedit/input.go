package lineedit

import (
	"context"
	"io"
	"os"
)

// Input shares one stream between readers that take turns. A read from a terminal or a pipe cannot
// be cancelled on every system, so an abandoned read stays pending and the next reader gets its
// bytes.
type Input struct {
	stream io.Reader
	turn   chan struct{} // a lock that can be waited for with a context; guards the fields below

	pending chan chunk // of the read in progress, or nil
	unread  []byte
}

type chunk struct {
	data []byte
	err  error
}

// NewInput returns an Input that reads from stream only on demand.
func NewInput(stream io.Reader) *Input {
	return &Input{stream: stream, turn: make(chan struct{}, 1)}
}

// Reader returns a reader whose reads fail with the error of ctx, and take nothing, once ctx has
// ended. If the stream is a file, the reader has its method Fd.
func (in *Input) Reader(ctx context.Context) io.Reader {
	read := readerFunc(func(p []byte) (int, error) { return in.read(ctx, p) })
	if file, ok := in.stream.(*os.File); ok {
		return fileReader{read, file}
	}
	return read
}

func (in *Input) read(ctx context.Context, p []byte) (int, error) {
	select {
	case in.turn <- struct{}{}:
		defer func() { <-in.turn }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	for len(in.unread) == 0 && len(p) > 0 && ctx.Err() == nil {
		inherited := in.pending != nil
		if !inherited {
			in.pending = in.start(len(p))
		}
		select {
		case c := <-in.pending:
			// An error belongs to the reader that started the read: on Windows, the Ctrl-C that
			// ended that reader also ends its read with EOF. A lasting error recurs.
			if in.pending, in.unread = nil, c.data; len(c.data) == 0 && c.err != nil && !inherited {
				return 0, c.err
			}
		case <-ctx.Done():
		}
	}
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	n := copy(p, in.unread)
	in.unread = in.unread[n:]
	return n, nil
}

func (in *Input) start(size int) chan chunk {
	result := make(chan chunk, 1)
	go func() {
		data := make([]byte, size)
		n, err := in.stream.Read(data)
		result <- chunk{data[:n], err}
	}()
	return result
}

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

type fileReader struct {
	io.Reader
	file *os.File
}

// Fd lets callers find out whether the stream is a terminal, and set its mode.
func (f fileReader) Fd() uintptr { return f.file.Fd() }
