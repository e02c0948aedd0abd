// Command singlevm sets a whole real cluster up on one machine, proves it, and removes it without a
// trace.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/ciaocloud/ciao/internal/terminal"
	buildversion "github.com/ciaocloud/ciao/internal/version"
	"github.com/ciaocloud/ciao/singlevm"
)

// version is set when the Makefile links the program.
var version string

func main() {
	if err := singlevm.SettleProcess(); err != nil {
		fmt.Fprintln(os.Stderr, "singlevm:", err)
		os.Exit(1)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := singlevm.Main(ctx, buildversion.Of(version), os.Args[1:], terminal.Standard())
	stop()
	os.Exit(code)
}
