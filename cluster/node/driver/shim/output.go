package shim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

const maxOutput = 1 << 20 // bytes of output, and of output.1

// Bound bounds the output. The program continues to write to the same file, so the file is copied
// and then emptied.
func (s Shim) Bound() {
	info, err := os.Stat(s.File(outputFile))
	if err != nil || info.Size() <= maxOutput {
		return
	}
	if data, err := s.tail(maxOutput); err == nil && os.WriteFile(s.File(olderFile), data, 0o600) == nil {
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
	return s.read(ctx, lines, follow, restOf, func(chunks []driver.LogChunk) error {
		for _, chunk := range chunks {
			if _, err := w.Write(chunk.Text); err != nil {
				return err
			}
		}
		return nil
	})
}

func restOf(file *os.File) ([]driver.LogChunk, error) {
	text, err := io.ReadAll(file)
	if len(text) == 0 {
		return nil, err
	}
	return []driver.LogChunk{{Text: text}}, err
}

// read emits the output. rest reads an output file from its offset to its end.
func (s Shim) read(ctx context.Context, lines int, follow bool, rest func(*os.File) ([]driver.LogChunk, error), emit func([]driver.LogChunk) error) error {
	r := &reader{shim: s, rest: rest, whole: lines == driver.WholeLog}
	defer func() { r.file.Close() }()
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	for ; ; lines = -1 {
		// before reading, so that the last output is not missed
		running, err := s.Running()
		if err != nil {
			return err
		}
		chunks, err := r.more()
		if err != nil {
			return fmt.Errorf("read the output of %s: %w", s.Owner, err)
		}
		if err := emit(LastChunks(chunks, lines)); err != nil {
			return err
		}
		switch done := !follow || !running; {
		case done && r.incomplete:
			return driver.ErrLogIncomplete
		case done:
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// reader is a position in the output. Its file stays open when it is rotated, so nothing is read
// twice.
type reader struct {
	shim Shim
	rest func(*os.File) ([]driver.LogChunk, error)
	file *os.File // nil until there is output

	whole, incomplete bool // see driver.WholeLog
}

// Missed is the line that stands for output that a slow follower did not get.
const Missed = "[ciao: some output is missing here: it was rotated away before it could be shown]\n"

// more returns the new output: the rest of the open file, and the files after it.
func (r *reader) more() (chunks []driver.LogChunk, err error) {
	files, err := r.shim.openOutput()
	defer func() {
		for _, file := range files {
			if file != r.file {
				file.Close()
			}
		}
	}()
	if err == nil && r.file != nil {
		chunks, err = r.rest(r.file)
	}
	at := slices.IndexFunc(files, func(file *os.File) bool { return sameFile(file, r.file) })
	gap, full := r.file != nil && at < 0 && !r.shim.droppedLast(r.file), r.file == nil && len(files) > 1
	if r.whole { // a rotation before the first look may have removed output too
		r.incomplete, gap = r.incomplete || gap || full, false
	}
	for _, file := range files[at+1:] {
		if err != nil {
			break
		}
		r.file.Close()
		r.file = file
		var next []driver.LogChunk
		if next, err = r.rest(file); gap && len(next) > 0 {
			next[0].Text, gap = slices.Concat([]byte("\n"+Missed), next[0].Text), false
		}
		chunks = append(chunks, next...)
	}
	if len(chunks) > 0 {
		chunks[0].Rotated = full
	}
	return chunks, err
}

// openOutput opens the output files, oldest first.
func (s Shim) openOutput() (files []*os.File, err error) {
	for _, name := range []string{outputFile, olderFile} {
		file, err := os.Open(s.File(name))
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return files, err
		case len(files) > 0 && sameFile(file, files[0]): // rotated just now
			file.Close()
		default:
			files = slices.Insert(files, 0, file)
		}
	}
	return files, nil
}

// droppedLast reports whether the latest rotation removed this file, so that no output after it is
// lost. Call it after opening the newer files, because another rotation may begin at any time.
func (s Shim) droppedLast(file *os.File) bool {
	dropped, _ := os.ReadFile(s.File(droppedFile)) // the scripts of older releases write none
	info, err := file.Stat()
	return err == nil && string(dropped) == fmt.Sprintln(info.Sys().(*syscall.Stat_t).Ino)
}

func sameFile(a, b *os.File) bool {
	one, _ := a.Stat()
	other, _ := b.Stat()
	return os.SameFile(one, other)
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
