package cli

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (m *machine) egressFlag() cli.Flag {
	return terminal.Repeated(&cli.StringFlag{Name: "egress", Usage: "allow only these `HOSTS`, such as a.org,*.b.org,@npm; or none, or any"}, &m.egress)
}

// sandboxFlags returns --egress, --allow and --secret.
func (m *machine) sandboxFlags() []cli.Flag {
	return []cli.Flag{
		m.egressFlag(),
		terminal.Repeated(&cli.StringFlag{Name: "allow", Usage: "add `HOSTS` to the egress allow-list"}, &m.allow),
		terminal.Repeated(&cli.StringFlag{Name: "secret", Usage: "with `NAME[=HOST]`, that host gets your key, and the guest does not"}, &m.secrets),
	}
}

// sandbox parses those flags.
func (m *machine) sandbox(caller instance.Caller, o *state.Overrides) (err error) {
	if o.Egress, err = m.allowList(); err != nil {
		return err
	}
	if o.Allow, err = entries("--allow", m.allow); err != nil {
		return err
	}
	if slices.Contains(o.Allow, ccloudvm.EgressAny) || slices.Contains(o.Allow, ccloudvm.EgressNone) {
		return terminal.Usage("--allow takes hosts; to replace the list, use --egress %s", o.Allow[0])
	}
	for _, word := range m.secrets {
		s, err := parseSecret(word, caller)
		if err != nil {
			return err
		}
		if at := slices.IndexFunc(o.Secrets, func(other egress.Secret) bool { return other.Name == s.Name }); at >= 0 {
			o.Secrets[at].Hosts = append(o.Secrets[at].Hosts, s.Hosts...)
			o.Secrets[at].GitUser = cmp.Or(o.Secrets[at].GitUser, s.GitUser)
		} else {
			o.Secrets = append(o.Secrets, s)
		}
	}
	return nil
}

// parseSecret parses a value of --secret. A bare name has its hosts in the settings. No message
// quotes the word, because a mistaken one may contain the key.
func parseSecret(word string, caller instance.Caller) (egress.Secret, error) {
	name, hosts, hasHosts := strings.Cut(word, "=")
	if hosts == ccloudvm.EgressNone && egress.IsVariable(name) {
		return egress.Secret{Name: name}, nil
	}
	all, err := caller.Settings()
	if err != nil {
		return egress.Secret{}, err
	}
	s := egress.Secret{Name: name, Hosts: all.Secrets[name].Hosts, GitUser: all.Secrets[name].GitUser}
	if hasHosts {
		s.Hosts = strings.Split(hosts, ",")
	}
	if !egress.IsVariable(name) || len(s.Hosts) == 0 || hasHosts && (hosts == os.Getenv(name) || !strings.ContainsAny(hosts, ".:") && hosts != "localhost") {
		return s, terminal.Usage("--secret takes a variable's name and its host, as in API_KEY=api.example.com, or the name of a secret with hosts in %s (it has %s)",
			all.File, cmp.Or(strings.Join(slices.Sorted(maps.Keys(all.Secrets)), ", "), "none"))
	}
	return s.WithGitUser(), nil
}

// checkNotPassed refuses a variable that would give the guest the value of a secret.
func checkNotPassed(env map[string]string, secrets []egress.Secret) error {
	for _, s := range secrets {
		if _, passed := env[s.Name]; passed && len(s.Hosts) > 0 {
			return terminal.Usage("--env %s would give the guest a key that is meant to stay on the host; leave it out, because the guest has its placeholder", s.Name)
		}
	}
	return nil
}

// allowList parses --egress.
func (m *machine) allowList() (ccloudvm.Egress, error) { return entries("--egress", m.egress) }

// entries parses the values of a flag. An empty one is an error, because it may be an unset
// variable.
func entries(flag string, values []string) (list ccloudvm.Egress, err error) {
	for _, text := range values {
		for entry := range strings.SplitSeq(text, ",") {
			list = append(list, strings.TrimSpace(entry))
		}
	}
	for i := range list {
		if err := egress.CheckEntry(list, i); err != nil {
			return nil, terminal.Usage("%s: %v", flag, err)
		}
	}
	return list, nil
}

// handOver is the command that QEMU runs for each connection of a sandbox on its user network.
func handOver() *cli.Command {
	return &cli.Command{
		Name: supervisor.HandOverCommand, ArgsUsage: "SOCKET", Usage: "Pass standard input to an instance's egress proxy", Hidden: true,
		Action: func(run *cli.Context) error {
			egress.HandOver(os.Stdin, run.Args().First())
			return nil
		},
	}
}

// egressLog prints what a sandbox was refused.
func (c *command) egressLog(m *instance.Manager, name string) error {
	r, err := m.Record(name)
	if err != nil {
		return err
	}
	if !r.Spec.VM.Egress.Restricted() {
		c.say("%s has no egress allow-list, so it can connect anywhere.", name)
	}
	_, err = c.streams.Out.Write([]byte(m.Layout.EgressLog(name).Text()))
	return err
}
