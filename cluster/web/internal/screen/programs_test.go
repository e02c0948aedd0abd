//go:build linux

package screen

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// onPty runs a command of this machine on a pseudo-terminal.
func onPty(directory string, command ...string) Program {
	winsize := func(s cluster.TerminalSize) *pty.Winsize {
		return &pty.Winsize{Rows: uint16(s.Height), Cols: uint16(s.Width)}
	}
	return func(ctx context.Context, tty TTY) (int, error) {
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		cmd.Dir = directory
		cmd.Env = []string{"TERM=xterm-256color", "LANG=C.UTF-8", "PS1=ready> ", "HOME=" + directory, "PATH=" + os.Getenv("PATH")}
		master, err := pty.StartWithSize(cmd, winsize(tty.Size))
		if err != nil {
			return 0, err
		}
		defer master.Close()
		go io.Copy(master, tty.Input)
		printed := make(chan struct{})
		go func() { _, _ = io.Copy(tty.Output, master); close(printed) }()
		for {
			select {
			case size := <-tty.Sizes:
				_ = pty.Setsize(master, winsize(size))
			case <-printed:
				return 0, cmd.Wait()
			case <-ctx.Done():
				return 0, cmd.Wait()
			}
		}
	}
}

// A typist types into a real shell.
type typist struct {
	*testing.T
	terminal  *Terminal
	directory string
	sequence  uint64
}

func shell(t *testing.T, needs string) *typist {
	require.Command(t, "bash")
	require.Command(t, needs)
	u := &typist{T: t, directory: t.TempDir()}
	u.terminal = open(t, new(Terminals), ann, onPty(u.directory, "bash", "--norc"))
	u.sees(`ready>$`)
	return u
}

func (u *typist) send(text string, paste bool) {
	u.sequence++
	if err := u.terminal.Type(Input{"page", u.sequence, text, paste}); err != nil {
		u.Fatal(err)
	}
}

func (u *typist) types(keys, expected string) {
	u.Helper()
	u.send(keys, false)
	u.sees(expected)
}

func (u *typist) sees(pattern string) {
	u.Helper()
	ctx, cancel := context.WithTimeout(u.Context(), time.Minute)
	defer cancel()
	expected := regexp.MustCompile(pattern)
	if u.terminal.Watch(ctx, func(Frame) error {
		if expected.MatchString(text(u.terminal)) {
			return io.EOF
		}
		return nil
	}) != io.EOF {
		u.Fatalf("no %s on the screen:\n%s", pattern, text(u.terminal))
	}
}

func TestVi(t *testing.T) {
	u := shell(t, "vi")
	u.types("printf 'one\\ntwo\\n' >file; vi file\r", `^one\ntwo\n~`)
	u.types("\x1b[BA", `^one\ntwo\s*\n~`)
	u.types(" 日本", `^one\ntwo 日本`)
	u.types("\x1b:wq\r", `vi file\nready>$`)
	if got, _ := os.ReadFile(filepath.Join(u.directory, "file")); string(got) != "one\ntwo 日本\n" {
		t.Errorf("the file has %q", got)
	}
}

func TestTopFollowsTheSize(t *testing.T) {
	u := shell(t, "top")
	u.types("top\r", `load average(?s:.*)PID +USER.*COMMAND`)
	if err := u.terminal.Resize(t.Context(), cluster.TerminalSize{Width: 40, Height: 12}); err != nil {
		t.Fatal(err)
	}
	u.types("q", `ready>$`)
	u.types("stty size\r", `\n12 40\n`)
}

func TestLess(t *testing.T) {
	u := shell(t, "less")
	u.types("seq 100 | less\r", `^1\n(?s:.*)\n23\n:$`)
	u.types("\x1b[B", `^2\n(?s:.*)\n24\n:$`)
	u.types("\x1b[A", `^1\n2\n(?s:.*)\n23\n:$`)
}

func TestLargePasteArrivesWhole(t *testing.T) {
	u := shell(t, "wc")
	u.types("stty -echo; echo go$?; wc -c\r", `go0`)
	u.send(strings.Repeat(strings.Repeat("x", 99)+"\n", 500), true)
	u.types("\x04", `\n50000\n`)
}

func TestInterruptingFloods(t *testing.T) {
	u := shell(t, "yes")
	u.types("yes\r", `(y\n){100}`)
	u.types("\x03", `ready>$`)
	u.types("cat /dev/urandom\r", "\ufffd")
	u.send("\x03", false)
	// The noise may have changed any mode, and answers to its queries may be on the command line.
	u.types("\x15printf '\\033cca%s\\n' lm\r", `calm`)
}
