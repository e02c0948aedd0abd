package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// settings finds the cluster and the caller from flags, variables and contexts. Operator commands
// prefer the operator's certificate. Root on a cluster's first machine needs none of these.
func (s *session) settings(operator bool) (client.Config, error) {
	selection := s.config
	selection.Operator = operator
	config, err := client.Lookup(selection)
	if err != nil || selected(config) {
		return config, err
	}
	if local, found := s.host.LocalOperator(); found && readable(local.Certificate) {
		local.Tenant, local.Operator, local.Origin = config.Tenant, config.Operator, DefaultConfig
		return local, nil
	}
	return config, nil
}

func selected(config client.Config) bool {
	return config.Controller != "" || config.Certificate != "" || config.APIKey != ""
}

func readable(name string) bool {
	file, err := os.Open(name)
	return err == nil && file.Close() == nil
}

// client connects to the selected cluster.
func (s *session) client(operator bool) (*client.Client, error) {
	config, err := s.settings(operator)
	if err != nil {
		return nil, err
	}
	if !selected(config) {
		if remedy := howToSelect(os.DirFS("/"), contextNames()); remedy != "" {
			return nil, terminal.Usage("no cluster is selected; %s", remedy)
		}
	}
	if singlevmIsDown(config.Controller, os.DirFS("/"), net.InterfaceAddrs) {
		return nil, fmt.Errorf("%w: the singlevm cluster on this machine is down; run `sudo singlevm wait` if it is starting, or else `sudo singlevm setup`",
			cluster.ErrUnavailable)
	}
	if s.shell != nil {
		return s.shell.connections.Borrow(config)
	}
	return client.New(config)
}

// singlevmFile exists on a machine that has a singlevm cluster in the default directory.
const singlevmFile = "var/lib/ciao/singlevm/cluster.yaml"

// onSinglevmBridge reports whether a host is an address of singlevm's underlay.
func onSinglevmBridge(host string) bool {
	address, _ := netip.ParseAddr(host)
	return netip.MustParsePrefix("198.51.100.0/24").Contains(address)
}

// singlevmIsDown reports whether a call to this machine's singlevm cluster would take the default
// route. Without systemd, nothing makes its addresses unreachable after a boot.
func singlevmIsDown(controller string, root fs.FS, own func() ([]net.Addr, error)) bool {
	if !onSinglevmBridge(hostOf(controller)) {
		return false
	}
	if _, err := fs.Stat(root, singlevmFile); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	addresses, err := own()
	return err == nil && !slices.ContainsFunc(addresses, func(a net.Addr) bool {
		host, _, _ := strings.Cut(a.String(), "/")
		return onSinglevmBridge(host)
	})
}

// The cluster file of this machine, and the variable that names another one.
const (
	DefaultConfig = host.DefaultConfig
	EnvConfig     = host.EnvConfig
)

// refuseEmptyTenant guards commands that delete or revoke in bulk. An unset shell variable in
// --tenant would select the default tenant, or all tenants.
func refuseEmptyTenant(run *cli.Context) error {
	if !run.IsSet("tenant") {
		return nil
	}
	return terminal.NotEmpty("tenant")(run, run.String("tenant"))
}

// howToSelect returns the remedy that fits this machine, or "" if it has no trace of a cluster.
func howToSelect(root fs.FS, contexts []string) string {
	has := func(name string) bool {
		_, err := fs.Stat(root, name)
		return err == nil || errors.Is(err, fs.ErrPermission)
	}
	const login = "run `ciao login FILE` with the file from your operator"
	switch {
	case len(contexts) > 0:
		return fmt.Sprintf("run `ciao context use NAME` with one of %s", strings.Join(contexts, ", "))
	case has("etc/ciao/admin.pem"):
		return "this is the cluster's first machine: use `sudo ciao`, or " + login
	case has(singlevmFile):
		return "for the singlevm cluster on this machine, run `eval \"$(sudo singlevm env)\"`; for another, " + login
	case has("etc/ciao/cluster.yaml"):
		return "a node has no user's certificate: use `sudo ciao` on the cluster's first machine, or " + login
	}
	return ""
}
