// Command bat runs the basic acceptance tests against a live cluster.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/ciaocloud/ciao/bat/runner"
	"github.com/ciaocloud/ciao/bat/suite"
	"github.com/ciaocloud/ciao/internal/terminal"
	buildversion "github.com/ciaocloud/ciao/internal/version"
)

// version is set when the Makefile links the program.
var version string

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := runner.Main(ctx, buildversion.Of(version), suite.All(), os.Args[1:], terminal.Standard())
	stop()
	os.Exit(code)
}
