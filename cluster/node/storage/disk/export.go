package disk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// extent is an element of the output of `qemu-img map`.
type extent struct {
	Start, Length int64
	Zero          bool
	Offset        *int64 // in the file; compressed data has none
}

// Export writes the whole virtual size of a standalone disk in raw format, with constant memory.
// If w is a pipe, the disk must not change until the pipe has been read.
func Export(ctx context.Context, from storage.File, w io.Writer) error {
	name, err := filename(from, storage.File{})
	if err != nil {
		return err
	}
	size, err := Size(from)
	if err != nil {
		return err
	}
	file, err := os.Open(from.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	out := exporter{file: file, w: w, buffer: make([]byte, 1<<20)}
	return run(ctx, func(output io.Reader) error {
		extents := json.NewDecoder(output)
		if _, err := extents.Token(); err != nil {
			return err
		}
		for extents.More() {
			var next extent
			if err := extents.Decode(&next); err != nil {
				return err
			}
			if err := out.write(ctx, next); err != nil {
				return err
			}
		}
		if out.written != size {
			return fmt.Errorf("qemu-img mapped %d of the %d bytes of %s", out.written, size, from.Path)
		}
		return nil
	}, "map", "--output=json", "--", name)
}

type exporter struct {
	file    *os.File
	w       io.Writer
	buffer  []byte
	dirty   int // bytes at the buffer's start that may not be zero
	written int64
}

func (x *exporter) write(ctx context.Context, e extent) error {
	if e.Start != x.written || !e.Zero && e.Offset == nil {
		return fmt.Errorf("cannot export %s: the data at byte %d is compressed or unmapped", x.file.Name(), x.written)
	}
	for end := e.Start + e.Length; x.written < end; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		piece, read := x.buffer[:min(end-x.written, int64(len(x.buffer)))], 0
		if spliced := x.splice(e, len(piece)); spliced > 0 {
			x.written += int64(spliced)
			continue
		}
		if !e.Zero {
			var err error
			// QEMU, too, reads zeros beyond the end of the file.
			if read, err = x.file.ReadAt(piece, *e.Offset+x.written-e.Start); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
		}
		clear(x.buffer[read:max(read, x.dirty)])
		x.dirty = read
		if _, err := x.w.Write(piece); err != nil {
			return err
		}
		x.written += int64(len(piece))
	}
	return nil
}

// neverWritten is shared with pipes, which refer to its pages until they are read.
var neverWritten [1 << 20]byte

// splice puts up to size of an extent's next bytes into a pipe without copying them. It returns 0
// if the writer is not a pipe, the file has ended, or anything has failed.
func (x *exporter) splice(e extent, size int) (spliced int) {
	file, ok := x.w.(*os.File)
	if !ok {
		return 0
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Write(func(pipe uintptr) bool { // the caller's own read or write reports an error
		if e.Zero {
			zeros := []unix.Iovec{{Base: &neverWritten[0]}}
			zeros[0].SetLen(min(size, len(neverWritten)))
			spliced, err = unix.Vmsplice(int(pipe), zeros, unix.SPLICE_F_NONBLOCK)
		} else {
			n, failure := unix.Splice(int(x.file.Fd()), new(*e.Offset+x.written-e.Start), int(pipe), nil, size, unix.SPLICE_F_NONBLOCK)
			spliced, err = int(n), failure
		}
		return err != unix.EAGAIN
	})
	return max(spliced, 0)
}
