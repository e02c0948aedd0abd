package guestos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/templates"
)

// ErrCut means that the guest went away during a command, as it does when it reboots.
var ErrCut = errors.New("the guest keeps rebooting")

// ScriptLimit is the deadline of a script whose caller sets none.
const ScriptLimit = 10 * time.Minute

// AsRoot runs a script of the templates in the guest and returns what it prints.
func AsRoot(ctx context.Context, client *guest.Client, name string, input io.Reader, args ...string) (string, error) {
	text, err := templates.Read("ccloudvm/" + name)
	if err != nil {
		return "", err
	}
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, ScriptLimit, ccloudvm.TimeoutError("%s did not finish in the guest within %v", name, ScriptLimit))
		defer cancel()
	}
	var out guest.Output
	var complaint guest.Tail
	command := guest.Command{Argv: append([]string{"sudo", "-n", "sh", "-c", text, name}, args...), Stdin: input, Stdout: &out, Stderr: &complaint}
	err = client.Run(ctx, command)
	var exit *guest.ExitError
	switch {
	case err == nil && out.Truncated:
		return "", ccloudvm.GuestError(nil, "%s printed too much output in the guest", name)
	case err == nil || ctx.Err() != nil || errors.Is(err, guest.ErrShell):
	case !errors.As(err, &exit) || exit.Signal != "" || exit.Code >= 128:
		err = fmt.Errorf("%w: %w", ErrCut, err)
	case complaint.String() != "":
		err = fmt.Errorf("%w: %s", err, &complaint)
	}
	return out.String(), err
}
