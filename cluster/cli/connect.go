package cli

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/hint"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// settings finds the cluster and the caller from flags, variables and contexts. Operator commands
// prefer the operator's certificate. Root on a cluster's first machine needs none of these.
func (s *session) settings(operator bool) (client.Config, error) {
	return s.lookUp(operator, func(string) {}) // warnOfEmptyKey warns once for each command
}

func (s *session) lookUp(operator bool, warn func(string)) (client.Config, error) {
	selection := s.config
	selection.Operator, selection.Getenv, selection.Environ, selection.Warn = operator, s.host.Getenv, s.host.Environ(), warn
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

// warnOfEmptyKey warns if another login is used because a credential's variable is empty, as it is
// when a CI system lacks the secret. The shell warns once, at its start.
func (s *session) warnOfEmptyKey(w io.Writer) {
	if s.shell != nil {
		return
	}
	var problem string
	config, err := s.lookUp(operator, func(found string) { problem = found })
	if err == nil && problem != "" && config.HasCertificate() {
		display.Tell(w, "warning: %s, so the login of %s is used instead; give it a value, or unset it", problem, cmp.Or(config.Origin, "another variable"))
	}
}

func selected(config client.Config) bool {
	return config.Controller != "" || config.HasCertificate() || config.APIKey != ""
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
		if remedy := host.HowToSelect(os.DirFS("/"), contextNames(), hint.UnderSudo()); remedy != "" {
			return nil, terminal.Usage("no cluster is selected; %s", remedy)
		}
	}
	if host.SinglevmIsDown(config.Controller, os.DirFS("/"), net.InterfaceAddrs) {
		return nil, fmt.Errorf("%w: the singlevm cluster on this machine is down; %s", cluster.ErrUnavailable, host.HowToStartSinglevm(os.DirFS("/")))
	}
	if s.shell != nil {
		return s.shell.Borrow(config)
	}
	return client.New(config)
}

// The cluster file of this machine, and the variable that names another one.
const (
	DefaultConfig = host.DefaultConfig
	EnvConfig     = host.EnvConfig
)
