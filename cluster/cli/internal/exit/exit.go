// Package exit translates errors into the exit codes of ciao (docs/use/cli.md).
package exit

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// classes maps classes of errors to exit codes. The first class that matches counts.
var classes = []struct {
	err  error
	code int
}{
	{context.Canceled, 130},
	{cluster.ErrOverQuota, 6},
	{cluster.ErrPermission, 5},
	{cluster.ErrNotFound, 3},
	{cluster.ErrExists, 4},
	{cluster.ErrTooLarge, terminal.ExitUsage},
	{cluster.ErrInvalid, terminal.ExitUsage},
	{cluster.ErrNoCapacity, 7},
	{cluster.ErrConflict, 4},
	{cluster.ErrTimeout, 9},
	{context.DeadlineExceeded, 9},
	{cluster.ErrUnavailable, 8},
	{fs.ErrNotExist, 3},
	{fs.ErrPermission, 5},
}

// Code returns the exit code for an error, or 0 for nil.
func Code(err error) int { return terminal.ExitCode(err, codeOfClass) }

func codeOfClass(err error) int {
	if ended, ok := errors.AsType[Status](err); ok {
		return int(ended)
	}
	for _, class := range classes {
		if errors.Is(err, class.err) {
			return class.code
		}
	}
	return 1
}

// Status is the non-zero exit code of an executed command, which ciao exits with, too.
type Status int

func (c Status) Error() string {
	return fmt.Sprintf("the command ended with exit code %d", int(c))
}

// Conflict returns an error of the class [cluster.ErrConflict].
func Conflict(format string, args ...any) error {
	return fmt.Errorf("%w: %s", cluster.ErrConflict, fmt.Sprintf(format, args...))
}

// Reword returns an error with another message, and with the exit code of err.
func Reword(err error, message string) error { return reworded{err, message} }

type reworded struct {
	cause   error
	message string
}

func (r reworded) Error() string { return r.message }

func (r reworded) Unwrap() error { return r.cause }

// RunError describes a finished run, unless it has succeeded.
func RunError(subject string, run cluster.Run) error {
	switch {
	case run.State == cluster.RunSucceeded:
		return nil
	case run.State == cluster.RunStopped:
		return errors.New(subject + " was stopped on request")
	}
	failure := runFailure{text: subject + " failed because " + run.Reason}
	if run.ExitCode != nil && *run.ExitCode > 0 && *run.ExitCode < 256 {
		failure.code = Status(*run.ExitCode)
	}
	return failure
}

// runFailure is a run that did not succeed. It wraps the exit code of its program, if there is one.
type runFailure struct {
	text string
	code error
}

func (f runFailure) Error() string { return f.text }

func (f runFailure) Unwrap() error { return f.code }
