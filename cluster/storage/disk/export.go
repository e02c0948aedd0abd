package disk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/storage"
)

// extent is an element of the output of `qemu-img map`.
type extent struct {
	Start, Length int64
	Zero          bool
	Offset        *int64 // in the file; compressed data has none
}

// Export writes the whole virtual size of a standalone disk in raw format, with constant memory.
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
		if !e.Zero {
			var err error
			// QEMU, too, reads zeros beyond the end of the file.
			if read, err = x.file.ReadAt(piece, *e.Offset+x.written-e.Start); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
		} else if spliced := spliceZeros(x.w, len(piece)); spliced > 0 {
			x.written += int64(spliced)
			continue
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

// spliceZeros puts up to size zeros into a pipe without copying them, which matters because most
// disks are largely empty. It returns 0 if w is not a pipe, or has failed.
func spliceZeros(w io.Writer, size int) (spliced int) {
	file, ok := w.(*os.File)
	if !ok {
		return 0
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return 0
	}
	zeros := []unix.Iovec{{Base: &neverWritten[0]}}
	zeros[0].SetLen(min(size, len(neverWritten)))
	_ = raw.Write(func(fd uintptr) bool { // the caller's own write reports an error
		spliced, err = unix.Vmsplice(int(fd), zeros, unix.SPLICE_F_NONBLOCK)
		return err != unix.EAGAIN
	})
	return max(spliced, 0)
}
