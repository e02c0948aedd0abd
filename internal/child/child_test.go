package child

import (
	"context"
	"errors"
	"io"
	"os/exec"
	"testing"
)

func TestRunReportsTheCause(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	run := func(script string, read func(io.Reader) error) error {
		return Run(ctx, exec.CommandContext(ctx, "sh", "-c", script), read)
	}
	err := run("cat /dev/zero >/dev/full", nil)
	if _, exited := errors.AsType[*exec.ExitError](err); !exited || !DiskFull(err) {
		t.Errorf("a full disk: %v", err)
	}
	cause := errors.New("enough")
	if err := run("exec yes", func(io.Reader) error { return cause }); err != cause {
		t.Errorf("a failed reader: %v", err)
	}
	if err := run("exec yes", func(io.Reader) error { cancel(cause); return nil }); err != cause {
		t.Errorf("a cancellation: %v", err)
	}
}
