// Command ciao is the cluster: every daemon, and the command for its users.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/ciaocloud/ciao/cluster/cli"
	"github.com/ciaocloud/ciao/cluster/daemon/hostcli"
	"github.com/ciaocloud/ciao/internal/terminal"
	buildversion "github.com/ciaocloud/ciao/internal/version"
)

// version is set when the Makefile links the program.
var version string

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := cli.Main(ctx, buildversion.Of(version), hostcli.Commands{}, os.Args[1:], terminal.Standard())
	stop()
	os.Exit(code)
}
