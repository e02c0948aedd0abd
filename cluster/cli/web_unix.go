//go:build unix

package cli

import (
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// inForeground reports whether the command can read keys from a terminal. If it is moved to the
// background later, reading fails instead of stopping the process.
func inForeground(streams terminal.Streams) bool {
	keys, ok := terminal.Keyboard(streams.In)
	if !ok {
		return false
	}
	signal.Ignore(syscall.SIGTTIN)
	group, err := unix.IoctlGetInt(keys, unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}

// detach keeps Ctrl-C from closing a browser that the command has started.
func detach(command *exec.Cmd) { command.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
