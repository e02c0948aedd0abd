package cli

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/templates"
)

// apiPort is the guest port on which the workload ciao proxies its cluster's API.
const apiPort = 18889

// reaching is the category of the commands that print settings for other programs.
const reaching = "Print the settings for ssh, editors and the ciao command"

func (c *command) env() *cli.Command {
	return &cli.Command{
		Name: "env", ArgsUsage: "[NAME [TENANT]]", Usage: "Print the variables that point ciao at the cluster in an instance", Category: reaching,
		UsageText: `  eval "$(ccloudvm env ciao)"          # as tenant blue
  ciao list nodes`,
		Description: `TENANT is one of the singlevm cluster's two tenants, blue (default) or green. The certificates are
stored in the instance's directory, readable only by you.`,
		BashComplete: c.completeInstance,
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			name, err := m.Resolve(run.Args().First())
			if err != nil {
				return err
			}
			tenant := cmp.Or(run.Args().Get(1), "blue")
			machine, err := m.Get(run.Context, name)
			if err != nil {
				return err
			}
			controller, err := published(machine, apiPort)
			if err != nil {
				return err
			}
			script, err := templates.Read("ccloudvm/cluster.sh")
			if err != nil {
				return err
			}
			var said bytes.Buffer
			command := guest.Command{Argv: []string{"sh", "-c", script, "env", tenant}, Stdout: &said}
			if err := c.inGuest(run.Context, m, name, command, session{}); err != nil {
				return err
			}
			text, err := clusterVariables(controller, filepath.Join(machine.Directory, tenant+"-"), said.String())
			if err != nil {
				return err
			}
			_, err = io.WriteString(c.streams.Out, text)
			return err
		}),
	}
}

// published returns the host address that a guest port is forwarded from.
func published(machine ccloudvm.Instance, port int) (string, error) {
	for _, p := range machine.Ports {
		if p.Guest == port && p.Protocol == "" {
			return net.JoinHostPort(cmp.Or(p.HostIP, machine.Address.String()), strconv.Itoa(p.Host)), nil
		}
	}
	return "", &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
		"%s has no cluster that the host can reach: create one with `ccloudvm create ciao`", machine.Name)}
}

// clusterVariables saves the guest's certificates in files with the prefix kept, and returns shell
// commands that export the variables.
func clusterVariables(controller, kept, said string) (string, error) {
	text := "export CIAO_CONTROLLER=" + terminal.Quote(controller) + "\n"
	for line := range strings.Lines(said) {
		variable, coded, _ := strings.Cut(strings.TrimSpace(line), " ")
		value, err := base64.StdEncoding.DecodeString(coded)
		if err != nil {
			return "", fmt.Errorf("cannot decode the guest's variable %s: %w", variable, err)
		}
		if strings.HasSuffix(variable, "_FILE") {
			file := kept + variable + ".pem"
			if err := os.WriteFile(file, value, 0o600); err != nil {
				return "", err
			}
			value = []byte(file)
		}
		text += "export " + variable + "=" + terminal.Quote(string(value)) + "\n"
	}
	return text, nil
}
