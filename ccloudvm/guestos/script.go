package guestos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/templates"
)

// ErrCut means that the guest went away during a command, as it does when it reboots.
var ErrCut = errors.New("the guest keeps rebooting")

// AsRoot runs a script of the templates in the guest and returns what it prints.
func AsRoot(ctx context.Context, r Runner, name string, input io.Reader, args ...string) (string, error) {
	text, err := templates.Read("ccloudvm/" + name)
	if err != nil {
		return "", err
	}
	ctx, cancel := withDefaultLimit(ctx, name)
	defer cancel()
	var out guest.Output
	var complaint guest.Tail
	err = r.Run(ctx, guest.Command{Argv: append([]string{"sudo", "-n", "sh", "-c", text, name}, args...), Stdin: input, Stdout: &out, Stderr: &complaint})
	exit, exited := errors.AsType[*guest.ExitError](err)
	switch {
	case err == nil && out.Truncated:
		return "", ccloudvm.GuestError(nil, "%s printed too much output in the guest", name)
	case err == nil || ctx.Err() != nil || errors.Is(err, guest.ErrShell):
	case !exited || exit.Code >= 128 && goingDown(ctx, r):
		err = fmt.Errorf("%w: %w", ErrCut, err)
	case complaint.String() != "":
		err = fmt.Errorf("%w: %s", err, &complaint)
	}
	return out.String(), err
}

// goingDown reports whether a guest is shutting down, which kills scripts with a signal.
func goingDown(ctx context.Context, r Runner) bool {
	var out guest.Output
	err := r.Run(ctx, guest.Command{Argv: []string{"sh", "-c", "systemctl is-system-running; exit 0"}, Stdout: &out})
	return err != nil || strings.TrimSpace(out.String()) == "stopping"
}

// Script returns the command that runs a script of the templates as the user.
func Script(name string, args ...string) (guest.Command, error) {
	text, err := templates.Read("ccloudvm/" + name)
	return guest.Command{Argv: append([]string{"sh", "-c", text, name}, args...)}, err
}
