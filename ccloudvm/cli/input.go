package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// input returns the standard input for a command in a guest. If the calling shell reads it as well,
// as in
//
//	while read host; do ccloudvm run vm -- ping -c 1 "$host"; done < list
//
// ping would swallow the rest of the loop's list. So the command reads a file through a descriptor
// of its own, and gets nothing from a pipe. If asked is set, the input is passed on regardless.
func (c *command) input(asked bool) io.Reader {
	in, ok := c.streams.In.(*os.File)
	if !ok || asked {
		return c.streams.In
	}
	if terminal.Interactive(in) {
		return keyboard{in}
	}
	if !readByShell(in, os.Getppid()) {
		return in
	}
	if rest, err := restOf(in); err == nil {
		return rest
	}
	return nil
}

// keyboard reads a terminal only while this process is in the foreground. An ordinary read would
// stop a job that was started with &.
type keyboard struct{ terminal *os.File }

func (k keyboard) Read(b []byte) (int, error) {
	signal.Ignore(syscall.SIGTTIN) // the read then fails with EIO
	for {
		n, err := k.terminal.Read(b)
		if !errors.Is(err, syscall.EIO) {
			return n, err
		}
		if _, gone := unix.IoctlGetInt(int(k.terminal.Fd()), unix.TIOCGPGRP); gone != nil {
			return n, err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// restOf reopens a file at its current offset. Pipes cannot seek.
func restOf(in *os.File) (*os.File, error) {
	at, err := in.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	rest, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", in.Fd()))
	if err != nil {
		return nil, err
	}
	if _, err := rest.Seek(at, io.SeekStart); err != nil {
		return nil, errors.Join(err, rest.Close())
	}
	return rest, nil
}

// readByShell reports whether a process or an ancestor is a shell that reads the file as its
// standard input. Wrappers such as timeout are skipped.
func readByShell(in *os.File, pid int) bool {
	info, err := in.Stat()
	if err != nil {
		return false
	}
	for ; pid > 1; pid = parent(pid) {
		theirs, err := os.Stat(fmt.Sprintf("/proc/%d/fd/0", pid))
		if err != nil || !os.SameFile(info, theirs) {
			return false
		}
		program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		if !slices.Contains(shells, strings.TrimRight(filepath.Base(program), "0123456789.-")) {
			continue
		}
		if info.Mode().IsRegular() {
			at, err := in.Seek(0, io.SeekCurrent)
			return err == nil && at > 0
		}
		return info.Mode()&os.ModeNamedPipe != 0 && (scriptless(arguments(pid)) || readsLines(pid))
	}
	return false
}

var shells = []string{"sh", "ash", "bash", "busybox", "dash", "fish", "ksh", "mksh", "yash", "zsh"}

// scriptless reports whether a shell with these arguments reads commands from standard input.
func scriptless(words []string) bool {
	for _, word := range words[1:] {
		if !strings.HasPrefix(word, "-") {
			return false
		}
		if !strings.HasPrefix(word, "--") && strings.Contains(word, "s") {
			return true
		}
	}
	return true
}

// readsLines reports whether a subshell in a pipeline has read lines, which it does one byte at a
// time. In other shells, the reads of their own script hide this pattern.
func readsLines(shell int) bool {
	if !slices.Equal(arguments(shell), arguments(parent(shell))) {
		return false // it was started, not forked
	}
	var bytes, written, reads int
	// the process's own file counts its children, too
	counts, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/io", shell))
	if err != nil {
		return false
	}
	fmt.Sscanf(string(counts), "rchar: %d\nwchar: %d\nsyscr: %d", &bytes, &written, &reads)
	return bytes > 0 && 2*reads > bytes
}

func arguments(pid int) []string {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
}

// parent returns the parent's pid, or 0.
func parent(pid int) int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	// the program's name may hold anything
	fields := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
	if len(fields) < 2 {
		return 0
	}
	above, _ := strconv.Atoi(fields[1])
	return above
}
