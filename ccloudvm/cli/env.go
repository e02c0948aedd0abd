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

// apiPort is where the guest passes on what the host says to its cluster: the workload ciao has it.
const apiPort = 18889

// reaching is the category of what other programs need.
const reaching = "Print how ssh and editors reach instances, and ciao the cluster in one"

func (c *command) env() *cli.Command {
	return &cli.Command{
		Name: "env", ArgsUsage: "[NAME [TENANT]]", Usage: "Print the variables with which ciao finds the cluster in an instance", Category: reaching,
		UsageText: `  eval "$(ccloudvm env ciao)"          # as tenant blue
  ciao list nodes`,
		Description: `The cluster is that of singlevm, and TENANT one of its two (default blue). The certificates are kept
with the instance, for you alone.`,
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

// published is where the host finds a port of the guest.
func published(machine ccloudvm.Instance, port int) (string, error) {
	for _, p := range machine.Ports {
		if p.Guest == port && p.Protocol == "" {
			return net.JoinHostPort(cmp.Or(p.HostIP, machine.Address.String()), strconv.Itoa(p.Host)), nil
		}
	}
	return "", &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
		"%s has no cluster that this machine reaches: one made by `ccloudvm create ciao` has", machine.Name)}
}

// clusterVariables keeps the certificates that a guest sent in files whose names begin with kept,
// and returns what a shell evaluates.
func clusterVariables(controller, kept, said string) (string, error) {
	text := "export CIAO_CONTROLLER=" + terminal.Quote(controller) + "\n"
	for line := range strings.Lines(said) {
		variable, coded, _ := strings.Cut(strings.TrimSpace(line), " ")
		value, err := base64.StdEncoding.DecodeString(coded)
		if err != nil {
			return "", fmt.Errorf("the guest's variable %s cannot be read: %w", variable, err)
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
