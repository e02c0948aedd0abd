package cli

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/daemon/hostcli"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// testHost keeps tests from using the local machine's cluster.
type testHost struct{ hostcli.Commands }

func (testHost) LocalOperator() (client.Config, bool) { return client.Config{}, false }

// TestHost is the host of [Run].
type TestHost = testHost

// Run is Main for tests.
func Run(ctx context.Context, version string, args []string, streams terminal.Streams) int {
	return Main(ctx, version, testHost{}, args, streams)
}

// EachCommand calls visit with each visible command, and with its name and those of its parents.
func EachCommand(visit func(path string, command *cli.Command)) {
	var walk func(prefix string, commands []*cli.Command)
	walk = func(prefix string, commands []*cli.Command) {
		for _, command := range commands {
			if !command.Hidden {
				visit(prefix+command.Name, command)
				walk(prefix+command.Name+" ", command.Subcommands)
			}
		}
	}
	walk("", (&session{host: testHost{}}).app("test").Commands)
}
