// Command ccloudvm makes development virtual machines from cloud images, as an ordinary user:
//
//	ccloudvm setup
//	ccloudvm create debian-12
//	ccloudvm connect debian-12
package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/cli"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/internal/terminal"
	buildversion "github.com/ciaocloud/ciao/internal/version"
)

// version is set when the Makefile links the program.
var version string

func main() {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		first := <-signals
		signal.Stop(signals) // a second signal ends the process at once
		cancel(guestos.Signalled(first.(syscall.Signal)))
	}()
	code := cli.Run(ctx, buildversion.Of(version), os.Args[1:], terminal.Standard())
	// A shell ends its loop or script after Ctrl-C only if the program has died of that signal.
	if code == 128+int(syscall.SIGINT) && errors.Is(context.Cause(ctx), guestos.Signalled(syscall.SIGINT)) && terminal.Interactive(os.Stderr) {
		syscall.Kill(os.Getpid(), syscall.SIGINT)
		time.Sleep(time.Second) // another thread may receive it
	}
	os.Exit(code)
}
