package state

import (
	"bytes"
	"os"
	"time"
)

// PollEvery is the interval at which files that other processes write are read.
const PollEvery = 100 * time.Millisecond

// Tail reads the complete lines that are appended to a file, which may not exist yet.
type Tail struct {
	Path   string
	Offset int64
}

// maxTail bounds what one look reads.
const maxTail = 1 << 20

// Lines returns the new complete lines. A file that has become shorter is a new one.
func (t *Tail) Lines() [][]byte {
	f, err := os.Open(t.Path)
	if err != nil {
		return nil
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil
	}
	if info.Size() < t.Offset {
		t.Offset = 0
	}
	b := make([]byte, min(info.Size()-t.Offset, maxTail))
	n, _ := f.ReadAt(b, t.Offset)
	b = b[:n]
	end := bytes.LastIndexByte(b, '\n') + 1
	if end == 0 && n == maxTail { // a line without an end: not ours
		end = n
	}
	t.Offset += int64(end)
	return bytes.SplitAfter(b[:end], []byte("\n"))
}
