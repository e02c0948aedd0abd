package shim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"
)

const maxOutput = 1 << 20 // bytes of output, and of output.1

// Bound bounds the output. The program continues to write to the same file, so the file is copied
// and then emptied.
func (s Shim) Bound() {
	info, err := os.Stat(s.File(outputFile))
	if err != nil || info.Size() <= maxOutput {
		return
	}
	if data, err := s.tail(maxOutput); err == nil && os.WriteFile(s.File(outputFile+".1"), data, 0o600) == nil {
		os.Truncate(s.File(outputFile), 0) // on an error it stays too long until the next call
	}
}

func (s Shim) tail(most int64) ([]byte, error) {
	file, err := os.Open(s.File(outputFile))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	if _, err := file.Seek(max(0, size-most), io.SeekStart); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(file, most))
}

// Last returns up to n last lines of what the program printed.
func (s Shim) Last(n int) []string {
	data, err := s.tail(int64(n) * 512)
	if err != nil {
		return nil
	}
	return strings.Split(string(LastLines(bytes.TrimSpace(data), n)), "\n")
}

// LastLine is the last line that the program printed.
func (s Shim) LastLine() string { return strings.Join(s.Last(1), "") }

// followEvery is how often a follower looks for new output.
const followEvery = 50 * time.Millisecond

// Logs writes the last lines of the kept output to w; all of them if lines is negative. With follow
// it continues until the program or ctx ends.
func (s Shim) Logs(ctx context.Context, lines int, follow bool, w io.Writer) error {
	reader, err := s.openOutput()
	if err != nil {
		return err
	}
	defer reader.close()
	kept, err := reader.kept()
	if err != nil {
		return err
	}
	if _, err := w.Write(LastLines(kept, lines)); err != nil || !follow {
		return err
	}
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	for {
		// before reading, so that the last output is not missed
		running, err := s.Running()
		if err != nil {
			return err
		}
		if err := reader.more(w); err != nil || !running {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// reader is a position in the output. The file stays open when it becomes output.1, so nothing is
// read twice.
type reader struct {
	shim Shim
	file *os.File // nil when there is no output
}

func (s Shim) openOutput() (*reader, error) {
	file, err := os.Open(s.File(outputFile))
	if errors.Is(err, fs.ErrNotExist) {
		return &reader{shim: s}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the output of %s: %w", s.Owner, err)
	}
	return &reader{s, file}, nil
}

func (r *reader) close() {
	if r.file != nil {
		r.file.Close()
	}
}

// kept reads everything up to the end of the open file.
func (r *reader) kept() ([]byte, error) {
	older, err := os.ReadFile(r.shim.File(outputFile + ".1"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the output of %s: %w", r.shim.Owner, err)
	}
	if r.file == nil {
		return older, nil
	}
	newer, err := io.ReadAll(r.file)
	return append(older, newer...), err
}

// more passes on new output, from the open file and from those after it.
func (r *reader) more(w io.Writer) error {
	if r.file != nil {
		if _, err := io.Copy(w, r.file); err != nil {
			return err
		}
	}
	next, err := r.shim.openOutput()
	if err != nil || next.file == nil {
		return err
	}
	if r.same(next) {
		next.close()
		return nil
	}
	if r.file != nil { // written between the two looks
		if _, err := io.Copy(w, r.file); err != nil {
			next.close()
			return err
		}
		if err := r.skipped(next, w); err != nil {
			next.close()
			return err
		}
	}
	r.close()
	r.file = next.file
	_, err = io.Copy(w, r.file)
	return err
}

// Missed is the line that stands for output that a slow follower did not get.
const Missed = "[ciao: some output is missing here: it was rotated away before it could be shown]\n"

// skipped passes on what lies between the open file and the next one, if the output was rotated
// more than once meanwhile. Only the last of those files is left, and nothing tells whether it was
// the only one.
func (r *reader) skipped(next *reader, w io.Writer) error {
	file, err := os.Open(r.shim.File(outputFile + ".1"))
	if err != nil {
		return nil // it was never rotated
	}
	defer file.Close()
	between := &reader{r.shim, file}
	if r.same(between) {
		return nil
	}
	if _, err := io.WriteString(w, "\n"+Missed); err != nil || next.same(between) {
		return err
	}
	_, err = io.Copy(w, file)
	return err
}

func (r *reader) same(other *reader) bool {
	if r.file == nil {
		return false
	}
	mine, err := r.file.Stat()
	if err != nil {
		return false
	}
	its, err := other.file.Stat()
	return err == nil && os.SameFile(mine, its)
}

// LastLines returns the last lines of a text; all of them if the number is negative.
func LastLines(text []byte, lines int) []byte {
	if lines < 0 {
		return text
	}
	start := len(bytes.TrimSuffix(text, []byte("\n")))
	if lines == 0 {
		return nil
	}
	for range lines {
		start = bytes.LastIndexByte(text[:max(start, 0)], '\n')
		if start < 0 {
			return text
		}
	}
	return text[start+1:]
}
