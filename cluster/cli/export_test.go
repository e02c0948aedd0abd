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

// FlagHints returns the remedies for flags of other tools.
func FlagHints() map[string]string { return (&session{host: testHost{}}).hints().Flags }

// ExecuteEdited runs a command line with commands that edit has changed.
func ExecuteEdited(ctx context.Context, args []string, streams terminal.Streams, edit func(*cli.App)) error {
	return tree(func() (*session, *cli.App, terminal.Hints) {
		s := &session{host: testHost{}}
		app := s.app("test")
		edit(app)
		return s, app, s.hints()
	}).execute(ctx, args, streams)
}
