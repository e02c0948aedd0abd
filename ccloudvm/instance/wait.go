package instance

import (
	"bytes"
	"context"
	"errors"
	"os"
	"regexp"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/wait"
)

// EndedBy returns the error of a phase that failed. If its context ended, the error is the
// context's cause.
func EndedBy(ctx context.Context, err error, phase string) error {
	if ctx.Err() == nil || errors.Is(err, ccloudvm.ErrTimeout) {
		return err
	}
	cause := context.Cause(ctx)
	if errors.Is(cause, context.DeadlineExceeded) {
		return timeoutError("the time of --timeout ended in the phase %q: allow more", phase)
	}
	return cause
}

// pollEvery is the pause between looks at files that other processes write.
const pollEvery = 100 * time.Millisecond

// Tail reads the complete lines that are added to a file, which may not exist yet.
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

// waitForLine tells whether a line of the file matches before ctx ends.
func waitForLine(ctx context.Context, path string, pattern *regexp.Regexp) bool {
	t := Tail{Path: path}
	for {
		for _, line := range t.Lines() {
			if pattern.Match(line) {
				return true
			}
		}
		if wait.Sleep(ctx, 4*pollEvery) != nil {
			return false
		}
	}
}

// Limits of a boot with hardware virtualisation; emulation gets ten times as much.
const (
	bootLimit      = 90 * time.Second // generous, because the host may be busy
	provisionLimit = 6 * time.Minute  // for the per-instance commands
	sshLimit       = 20 * time.Second // until a guest that has booted accepts a login
)
