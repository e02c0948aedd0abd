package cli

import (
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

// saveConsole copies a console log to the file of --console while it grows, so the copy outlives
// the VM, also after `kill -9`. The log need not exist yet. finish copies the rest.
func saveConsole(log, file string) (finish func() error, err error) {
	if file == "" {
		return func() error { return nil }, nil
	}
	saved, err := os.Create(absolute(file))
	if err != nil {
		return nil, terminal.Usage("--console: %v; name a file in an existing directory", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() {
		var source *os.File // stays readable after the VM's deletion
		var err error
		for last := false; !last; {
			last = wait.Sleep(ctx, 100*time.Millisecond) != nil
			if source == nil {
				source, _ = os.Open(log)
			}
			if source != nil && err == nil {
				_, err = io.Copy(saved, source)
			}
		}
		source.Close()
		saved.Close()
		done <- err
	}()
	return func() error {
		cancel()
		return <-done
	}, nil
}

// These limits fit the end of a kernel's report of a panic.
const (
	consoleTailLines = 20
	consoleTailBytes = 8 << 10
)

// showConsoleTail prints the end of a console log that is about to be deleted, and the reason of
// any panic.
func (c *command) showConsoleTail(log string) {
	file, err := os.Open(log)
	if err != nil {
		return
	}
	defer file.Close()
	_, _ = file.Seek(-consoleTailBytes, io.SeekEnd) // a shorter log is read from its start
	text, _ := io.ReadAll(io.LimitReader(file, consoleTailBytes))
	lines := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
	if len(lines) == 0 {
		return
	}
	first := max(len(lines)-consoleTailLines, 0)
	var earlier guest.Panics
	for _, line := range lines[:first] {
		earlier.Add([]byte(line))
	}
	if lines = lines[first:]; earlier.Last != "" {
		lines = append([]string{earlier.Last, "…"}, lines...)
	}
	c.say("The end of the guest's console (--console FILE saves all of it):")
	for _, line := range lines {
		c.say("  %s", terminal.Printable(line))
	}
}
