package instance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/templates"
)

// ErrCut means that the guest went away during a command, as it does when it reboots.
var ErrCut = errors.New("the guest keeps rebooting")

// AsRoot runs a script of the templates in the guest and returns what it prints.
func AsRoot(ctx context.Context, client *guest.Client, name string, input io.Reader, args ...string) (string, error) {
	text, err := templates.Read("ccloudvm/" + name)
	if err != nil {
		return "", err
	}
	var out, complaint bytes.Buffer
	command := guest.Command{Argv: append([]string{"sudo", "-n", "sh", "-c", text, name}, args...), Stdin: input, Stdout: &out, Stderr: &complaint}
	err = client.Run(ctx, command)
	var exit *guest.ExitError
	switch {
	case err == nil || ctx.Err() != nil:
	case !errors.As(err, &exit) || exit.Signal != "" || exit.Code >= 128:
		err = fmt.Errorf("%w: %w", ErrCut, err)
	case complaint.Len() > 0:
		err = fmt.Errorf("%w: %s", err, strings.TrimSpace(complaint.String()))
	}
	return out.String(), err
}
