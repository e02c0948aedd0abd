//go:build !linux || clientonly

package hostcli

import (
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// LocalOperator is not available in the client.
func LocalOperator() (client.Config, bool) { return client.Config{}, false }

// RevokeLocally is not available in the client.
func RevokeLocally(string, []string) (string, error) {
	return "", needsLinux("`ciao revoke`")
}

// OpenLocalStore is not available in the client.
func OpenLocalStore(*cli.Context, string) (LocalStore, error) {
	return nil, needsLinux("direct access to the store or the CA key")
}

// Init is not available in the client.
func Init() *cli.Command { return linuxOnly("init") }

// Join is not available in the client.
func Join() *cli.Command { return linuxOnly("join") }

// Leave is not available in the client.
func Leave() *cli.Command { return linuxOnly("leave") }

// Simulate is not available in the client.
func Simulate() *cli.Command { return linuxOnly("simulate") }

// SSNTP is not available in the client.
func SSNTP(*terminal.Output) *cli.Command { return linuxOnly("ssntp") }

// Edge is not available in the client.
func Edge(*terminal.Output) *cli.Command { return linuxOnly("edge") }

// DaemonCommands is not available in the client.
func DaemonCommands(string) (commands []*cli.Command, shared []cli.Flag) {
	for name := range strings.FieldsSeq("controller scheduler launcher cnci web member machine") {
		commands = append(commands, linuxOnly("run", name))
	}
	return commands, nil
}

// AfterEdgeImage is not available in the client.
func AfterEdgeImage(string, []string) bool { return false }

// ControllerCommand is not available in the client.
func ControllerCommand(verb, _ string) *cli.Command { return linuxOnly(verb, "controller") }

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
