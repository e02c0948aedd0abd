package host

import (
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// ClientOnly refuses the [Commands] that need a daemon, for a program that links none.
type ClientOnly struct{ Process }

func (ClientOnly) LocalOperator() (client.Config, bool) { return client.Config{}, false }

func (ClientOnly) RevokeLocally(string, []string) (string, error) {
	return "", needsLinux("`ciao revoke`")
}

func (ClientOnly) OpenLocalStore(*cli.Context, string) (LocalStore, error) {
	return nil, needsLinux("direct access to the store or the CA key")
}

func (ClientOnly) Init() *cli.Command { return linuxOnly("init") }

func (ClientOnly) Join() *cli.Command { return linuxOnly("join") }

func (ClientOnly) Leave() *cli.Command { return linuxOnly("leave") }

func (ClientOnly) Rotate() *cli.Command { return linuxOnly("rotate") }

func (ClientOnly) Simulate() *cli.Command { return linuxOnly("simulate") }

func (ClientOnly) SSNTP(*terminal.Output) *cli.Command { return linuxOnly("ssntp") }

func (ClientOnly) Edge(*terminal.Output) *cli.Command { return linuxOnly("edge") }

func (ClientOnly) DaemonCommands(string) (commands []*cli.Command, shared []cli.Flag) {
	for name := range strings.FieldsSeq("controller scheduler launcher cnci web member machine") {
		commands = append(commands, linuxOnly("run", name))
	}
	return commands, nil
}

func (ClientOnly) AfterEdgeImage(string, []string) bool { return false }

func (ClientOnly) ControllerCommand(verb, _ string) *cli.Command {
	return linuxOnly(verb, "controller")
}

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
