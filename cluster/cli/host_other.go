//go:build !linux || clientonly

package cli

import (
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func localOperator() (client.Config, bool) { return client.Config{}, false }

func revokeLocally(string, []string) (string, error) {
	return "", needsLinux("`ciao revoke`")
}

func openLocalStore(*cli.Context, string) (localStore, error) {
	return nil, needsLinux("direct access to the store or the CA key")
}

func initialise() *cli.Command       { return linuxOnly("init") }
func join() *cli.Command             { return linuxOnly("join") }
func leave() *cli.Command            { return linuxOnly("leave") }
func simulate() *cli.Command         { return linuxOnly("simulate") }
func (*session) ssntp() *cli.Command { return linuxOnly("ssntp") }
func (*session) edge() *cli.Command  { return linuxOnly("edge") }

func daemonCommands(string) (commands []*cli.Command, shared []cli.Flag) {
	for name := range strings.FieldsSeq("controller scheduler launcher cnci web member machine") {
		commands = append(commands, linuxOnly("run", name))
	}
	return commands, nil
}

func afterEdgeImage(string, []string) bool { return false }

func controllerCommand(verb, _ string) *cli.Command { return linuxOnly(verb, "controller") }

// linuxOnly stands in for a command that needs the daemons. It refuses all arguments alike.
func linuxOnly(path ...string) *cli.Command {
	return &cli.Command{
		Name:            path[len(path)-1],
		ArgsUsage:       "[ARGUMENT…]",
		Hidden:          true,
		SkipFlagParsing: true,
		Action:          func(*cli.Context) error { return needsLinux("`ciao " + strings.Join(path, " ") + "`") },
	}
}

func needsLinux(what string) error {
	return terminal.Usage("%s needs Linux and the full ciao, and this is only the client: run it on a machine of the cluster", what)
}
