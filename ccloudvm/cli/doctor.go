package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/hint"
	"github.com/ciaocloud/ciao/internal/hostmemory"
	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/rootless"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// finding is the result of one check.
type finding struct {
	Check  string `json:"check"`
	Result string `json:"result"` // ok, warning or failure
	Text   string `json:"text"`
	Fix    string `json:"fix,omitempty"` // command that repairs it
}

const (
	fine    = "ok"
	warning = "warning"
	failure = "failure"
)

func (c *command) doctor() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "doctor", Usage: "Check that this host can run instances", UsageText: "  ccloudvm doctor",
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			list := examine(run.Context, m)
			if err := terminal.List(c.streams.Out, c.output, list, findingColumns); err != nil {
				return err
			}
			if slices.ContainsFunc(list, func(f finding) bool { return f.Result == failure }) {
				return terminal.Silent(&ccloudvm.Error{Class: ccloudvm.ErrHost, Text: "something is missing"})
			}
			return nil
		}),
	})
}

var findingColumns = []terminal.Column[finding]{
	{Title: "check", Value: func(f finding) string { return f.Check }},
	{Title: "result", Value: func(f finding) string { return f.Result }},
	{Title: "finding", Value: func(f finding) string { return f.Text }},
	{Title: "to repair", Value: func(f finding) string { return f.Fix }},
}

func examine(ctx context.Context, m *instance.Manager) []finding {
	var list []finding
	for _, n := range packages.For(packages.Machines) {
		list = append(list, program(n))
	}
	list = append(list, userNamespaces(ctx), accelerator(ctx, m.Prober), nesting(ctx, m.Prober), memory(m), disk(m), proxy(), authorities(m.Caller.Authorities()), linger(ctx))
	return list
}

func program(n packages.Need) finding {
	if n.Here() {
		return finding{n.Name, fine, n.Why, ""}
	}
	result := failure
	if n.Optional {
		result = warning
	}
	if !n.Installable() {
		return finding{n.Name, result, "is not installed, and ccloudvm knows no package of it for this system; it " + n.Why, ""}
	}
	return finding{n.Name, result, "is not installed; it " + n.Why, hint.Program("ccloudvm") + " setup"}
}

// userNamespaces tries what an ordinary user needs to build images.
func userNamespaces(ctx context.Context) finding {
	const check = "user namespaces"
	if os.Geteuid() == 0 {
		return finding{check, fine, "not needed for root", ""}
	}
	for _, name := range []string{"mmdebstrap", "newuidmap"} {
		if _, err := exec.LookPath(name); err != nil {
			return finding{check, warning, "not tried: without " + name + ", you can download images but not build them", ""}
		}
	}
	if problem := rootless.Check(ctx); problem != nil {
		return finding{check, warning, problem.Cause, problem.Fix}
	}
	return finding{check, fine, "you can build images", ""}
}

func accelerator(ctx context.Context, p qemu.Prober) finding {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	a, err := p.Choose(ctx, "auto")
	switch {
	case err != nil:
		return finding{"accelerator", failure, err.Error(), ""}
	case a.Kind == qemu.KVM:
		return finding{"accelerator", fine, a.Reason, ""}
	}
	return finding{"accelerator", warning, a.Reason, ""}
}

func memory(m *instance.Manager) finding {
	total, available := hostmemory.Allowed().MiB()
	if available < 1024 {
		return finding{"memory", warning, fmt.Sprintf("only %d of %d MiB are free", available, total), "ccloudvm stop"}
	}
	return finding{"memory", fine, fmt.Sprintf("%d of %d MiB are free", available, total), ""}
}

func disk(m *instance.Manager) finding {
	free, err := m.Layout.FreeMiB()
	switch {
	case err != nil:
		return finding{"disk", failure, err.Error(), ""}
	case free < 5<<10:
		return finding{"disk", warning, fmt.Sprintf("only %d MiB are free at %s", free, m.Layout.State), "ccloudvm delete"}
	}
	return finding{"disk", fine, fmt.Sprintf("%d GiB are free at %s", free>>10, m.Layout.State), ""}
}

func proxy() finding {
	p, err := workload.ProxyFromEnvironment(os.Getenv)
	switch {
	case err != nil:
		return finding{"proxy", failure, err.Error(), ""}
	case p == (workload.Proxy{}):
		return finding{"proxy", fine, "none", ""}
	}
	return finding{"proxy", fine, "guests will use " + concealed(strings.Trim(p.HTTP+" "+p.HTTPS, " ")) + " except for " + p.No, ""}
}

// authorities says which of the host's certificate authorities guests get.
func authorities(a instance.Authorities) finding {
	const check, shown = "certificates", 3
	text := "guests will trust only their distribution's authorities"
	if len(a.Names) > 0 {
		var names []string
		for _, name := range a.Names[:min(shown, len(a.Names))] {
			names = append(names, fmt.Sprintf("%.40q", name))
		}
		text = "guests, but not their containers, will also trust " + strings.Join(names, ", ")
	}
	if len(a.Names) > shown {
		text += fmt.Sprintf(" and %d more", len(a.Names)-shown)
	}
	switch {
	case a.Problem != nil:
		return finding{check, warning, a.Problem.Error() + "; " + text, ""}
	case !a.System && len(a.Names) == 0:
		return finding{check, warning, "this host's trust store is not recognized; without SSL_CERT_FILE, " + text, ""}
	}
	return finding{check, fine, text, ""}
}

// linger warns that systemd may end instances at logout.
func linger(ctx context.Context) finding {
	const check = "logout"
	if _, err := os.Stat("/run/systemd/system"); err != nil || os.Geteuid() == 0 {
		return finding{check, fine, "instances keep running", ""}
	}
	if supervisor.Lingers(ctx) {
		return finding{check, fine, "instances keep running (linger is on)", ""}
	}
	return finding{check, warning, "systemd may shut your instances down when you log out", fmt.Sprint("sudo loginctl enable-linger ", os.Getuid())}
}
