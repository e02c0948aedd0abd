// Package child runs programs such as qemu-img, and ties them to this process. An orphan would hold
// a disk's lock, or write into a directory that the next process removes or fills.
package child

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
)

// Tie makes a command end with this process, even after kill -9. Run the command in the same
// goroutine, and call release when it has ended: the kernel kills it when the thread ends that
// started it (prctl(2), PR_SET_PDEATHSIG), so Tie keeps that thread.
func Tie(command *exec.Cmd) (release func()) {
	runtime.LockOSThread()
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return runtime.UnlockOSThread
}

// Error is the failure of a program that was started.
type Error struct {
	Err    error
	Stderr string // without surrounding white space
}

func (e *Error) Error() string { return strings.TrimSuffix(e.Err.Error()+": "+e.Stderr, ": ") }
func (e *Error) Unwrap() error { return e.Err }

// Stderr returns the standard error of the program that caused err, or "".
func Stderr(err error) string {
	if failed, ok := errors.AsType[*Error](err); ok {
		return failed.Stderr
	}
	return ""
}

// DiskFull reports whether a program or a system call failed for lack of disk space.
func DiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || strings.Contains(Stderr(err), "No space left on device")
}

// Run runs a command that was created with ctx, in the C locale. It ties the command to this
// process, unless it has its own SysProcAttr. If read is not nil, it consumes the standard output,
// and its failure kills the program. If ctx interrupts the program, Run returns the cause.
func Run(ctx context.Context, command *exec.Cmd, read func(io.Reader) error) (err error) {
	if command.SysProcAttr == nil {
		defer Tie(command)()
	}
	var stderr strings.Builder
	command.Env, command.Stderr = append(command.Environ(), "LC_ALL=C"), &stderr
	var output io.ReadCloser
	if read != nil {
		// With a writer as Stdout, WaitDelay would cut off a slow consumer.
		if output, err = command.StdoutPipe(); err != nil {
			return err
		}
		defer context.AfterFunc(ctx, func() { output.Close() })()
	}
	if err := command.Start(); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if read != nil {
		if err = read(output); err != nil {
			command.Process.Kill()
		}
	}
	switch exit := command.Wait(); {
	case err == nil && exit == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil && stderr.Len() == 0:
		return err
	default:
		return &Error{errors.Join(exit, err), strings.TrimSpace(stderr.String())}
	}
}

// Output is like [Run], but returns the standard output.
func Output(ctx context.Context, command *exec.Cmd) ([]byte, error) {
	var out bytes.Buffer
	command.Stdout = &out
	err := Run(ctx, command, nil)
	return out.Bytes(), err
}
