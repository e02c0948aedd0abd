package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// untilHangup returns a context that SIGHUP cancels once catch has been called, so that closing the
// terminal cleans up as Ctrl-C does. Only client commands call catch; daemons do not. It has no
// effect if SIGHUP is ignored, as under nohup(1). The signal stays caught until stop is called,
// because both the shell and the kernel send it.
func untilHangup(ctx context.Context) (_ context.Context, catch, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	hangups := make(chan os.Signal, 1)
	go func() {
		select {
		case <-hangups:
			cancel()
		case <-ctx.Done():
		}
	}()
	catch = func() {
		if !signal.Ignored(syscall.SIGHUP) {
			signal.Notify(hangups, syscall.SIGHUP)
		}
	}
	return ctx, catch, func() { signal.Stop(hangups); cancel() }
}
