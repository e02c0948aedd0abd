package cli

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// The guest ports on which the workload ciao proxies its cluster's API and ingress.
const (
	apiPort   = 18889
	sitesPort = 18080
)

// reaching is the category of the commands that print settings for other programs.
const reaching = "Print the settings for ssh, editors and the ciao command"

func (c *command) env() *cli.Command {
	var docker bool
	return &cli.Command{
		Name: "env", ArgsUsage: "[NAME [TENANT]]", Usage: "Print the variables that point ciao or docker at an instance", Category: reaching,
		UsageText: `  eval "$(ccloudvm env ciao)"          # as tenant blue
  ciao list nodes
  eval "$(ccloudvm env docker)"        # without a cluster: DOCKER_HOST`,
		Description: `TENANT is one of the singlevm cluster's two tenants, blue (default) or green. The certificates are
stored in the instance's directory, readable only by you.`,
		Flags:        []cli.Flag{&cli.BoolFlag{Name: "docker", Destination: &docker, Usage: "print DOCKER_HOST instead of the cluster's variables"}},
		BashComplete: c.completeInstance,
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			tenant := run.Args().Get(1)
			if docker && tenant != "" {
				return terminal.Usage("--docker takes no tenant")
			}
			name, err := m.Resolve(run.Args().First())
			if err != nil {
				return err
			}
			machine, err := m.Get(run.Context, name)
			if err != nil {
				return err
			}
			var text string
			if _, noCluster := published(machine, apiPort); docker || noCluster != nil && tenant == "" {
				text, err = dockerEnv(run.Context, m, name)
			} else {
				text, err = c.clusterEnv(run.Context, m, machine, cmp.Or(tenant, "blue"))
			}
			if err != nil {
				return err
			}
			_, err = io.WriteString(c.streams.Out, text)
			return err
		}),
	}
}

func export(variable, value string) string {
	return "export " + variable + "=" + terminal.Quote(value) + "\n"
}

// dockerEnv returns shell commands that export DOCKER_HOST. They also clear the settings for
// another engine, which would override or break DOCKER_HOST.
func dockerEnv(ctx context.Context, m *instance.Manager, name string) (string, error) {
	host, err := m.DockerHost(ctx, name)
	text := export("DOCKER_HOST", host)
	for _, variable := range []string{"DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"} {
		if os.Getenv(variable) != "" {
			text += export(variable, "")
		}
	}
	return text, err
}

func (c *command) clusterEnv(ctx context.Context, m *instance.Manager, machine ccloudvm.Instance, tenant string) (string, error) {
	controller, err := published(machine, apiPort)
	if err != nil {
		return "", err
	}
	command, err := guestos.Script("cluster.sh", tenant)
	if err != nil {
		return "", err
	}
	var said guest.Output
	command.Stdout = &said
	if err := c.inGuest(ctx, m, machine.Name, command, session{}); err != nil {
		return "", err
	}
	text, err := clusterVariables(controller, filepath.Join(machine.Directory, tenant+"-"), said.String())
	if port := sitesOnHost(machine); port != 0 {
		text += export("CIAO_LOCALHOST_PORT", fmt.Sprintf("%d@%s", port, controller))
	}
	return text + pathToCiao(filepath.Dir(m.Caller.Program)), err
}

// pathToCiao returns a shell command that appends dir to the PATH, if only that has ciao. The
// commands that ciao and the manual suggest then work in a checkout.
func pathToCiao(dir string) string {
	if terminal.Program("ciao") == "ciao" {
		return ""
	}
	return `export PATH="$PATH":` + terminal.Quote(dir) + "\n"
}

// sitesOnHost returns the port of the host's localhost that leads to the cluster's ingress, or 0.
func sitesOnHost(machine ccloudvm.Instance) int {
	for _, p := range slices.Backward(machine.Ports) {
		if p.Guest == sitesPort && p.Protocol == "" && (p.HostIP == "127.0.0.1" || p.HostIP == "0.0.0.0") {
			return p.Host
		}
	}
	return 0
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
// commands that export the variables. The guest is not trusted, so it cannot choose the name of a
// variable or file.
func clusterVariables(controller, kept, said string) (string, error) {
	const tenant = "CIAO_TENANT_ID"
	files := []string{"CIAO_CLIENT_CERT_FILE", "CIAO_ADMIN_CLIENT_CERT_FILE", "CIAO_CA_CERT_FILE"}
	values := map[string][]byte{}
	for _, variable := range append(files, tenant) {
		value := guestValue(said, variable)
		if len(value) == 0 || variable == tenant && !tenantID.Match(value) {
			return "", &ccloudvm.Error{Class: ccloudvm.ErrGuest, Text: "the guest has no valid " + variable + ": run `sudo singlevm setup` in it"}
		}
		values[variable] = value
	}
	text := export("CIAO_CONTROLLER", controller)
	for _, variable := range files {
		file := kept + variable + ".pem"
		if err := os.WriteFile(file, values[variable], 0o600); err != nil {
			return "", err
		}
		text += export(variable, file)
	}
	// The host knows the controller by a different address than the guest does.
	if found := proxySetting.FindSubmatch(guestValue(said, composeProxy)); found != nil {
		text += export(composeProxy, controller+string(found[1]))
	} else if strings.HasPrefix(os.Getenv(composeProxy), controller+" ") {
		text += export(composeProxy, "")
	}
	return text + export(tenant, string(values[tenant])), nil
}

// guestValue returns a variable from the output of cluster.sh, or nothing if it is not valid.
func guestValue(said, variable string) []byte {
	_, rest, _ := strings.Cut("\n"+said, "\n"+variable+" ")
	coded, _, _ := strings.Cut(rest, "\n")
	value, err := base64.StdEncoding.DecodeString(coded)
	if err != nil {
		return nil
	}
	return value
}

// composeProxy is the variable with which `ciao compose` gives one cluster's services a proxy.
const composeProxy = "CIAO_COMPOSE_PROXY"

// proxySetting matches a value of composeProxy that is safe in a shell and a terminal, and captures
// what follows the controller.
var proxySetting = regexp.MustCompile(`^\S+( [\w =:/@%.,+~?^\[\]-]+)$`)

// tenantID matches an id or name that is plain text in every shell and terminal.
var tenantID = regexp.MustCompile(`^[\w.-]{1,64}$`)
