package lineedit

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const (
	maxHistory   = 1000 // lines
	maxSavedLine = 4096 // bytes
	lockTimeout  = 2 * time.Second
)

// History holds earlier lines. Its file lists them oldest first, and is shared by all
// processes. A file that is not a regular one, such as a link to /dev/null, is left alone.
type History struct {
	file  string
	lines []string
}

// OpenHistory reads a history file, which need not exist. The History works despite an error.
func OpenHistory(file string) (*History, error) {
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}
	if info, err := os.Lstat(file); file == "" || err == nil && !info.Mode().IsRegular() {
		return &History{}, nil
	}
	lines, err := readHistory(file)
	if err != nil {
		return &History{}, err
	}
	return &History{file, lines}, nil
}

func readHistory(file string) (lines []string, err error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for line := range strings.Lines(string(data)) {
		lines = appendLine(lines, terminal.Escape(strings.TrimRight(line, "\r\n")))
	}
	return lines, err
}

// appendLine leaves out empty and repeated lines, and drops the oldest ones.
func appendLine(lines []string, line string) []string {
	if strings.TrimSpace(line) == "" || len(lines) > 0 && lines[len(lines)-1] == line {
		return lines
	}
	lines = append(lines, line)
	return lines[max(0, len(lines)-maxHistory):]
}

// Len returns the number of lines.
func (h *History) Len() int { return len(h.lines) }

// At returns a line; 0 is the latest.
func (h *History) At(i int) string { return h.lines[len(h.lines)-1-i] }

// Remember adds a line for this process only.
func (h *History) Remember(line string) { h.lines = appendLine(h.lines, line) }

// Save adds a line to the file. After an error, no further lines are saved.
func (h *History) Save(line string) error {
	if h.file == "" || len(line) > maxSavedLine {
		return nil
	}
	err := h.save(line)
	if err != nil {
		h.file = ""
	}
	return err
}

func (h *History) save(line string) error {
	if err := os.MkdirAll(filepath.Dir(h.file), 0o700); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	lock := flock.New(h.file + ".lock")
	if _, err := lock.TryLockContext(ctx, 5*time.Millisecond); err != nil {
		return &fs.PathError{Op: "lock", Path: lock.Path(), Err: err}
	}
	defer lock.Close()
	lines, err := readHistory(h.file) // with those that other processes have added
	if err != nil {
		return err
	}
	return statefile.Write(h.file, []byte(strings.Join(appendLine(lines, line), "\n")+"\n"), false)
}
