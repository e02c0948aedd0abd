package display

import (
	"fmt"
	"io"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/hint"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// maxFollowed is the most services whose every step is printed.
const maxFollowed = 20

// Events returns an observer that prints the events of package deploy.
func Events(log io.Writer) deploy.Observer {
	var awaited int
	var line *Progress
	var ready map[string]bool
	return func(event deploy.Event) {
		switch e := event.(type) {
		case deploy.Note:
			Note(log, e.Text)
		case deploy.Warning:
			Warn(log, e.Text)
		case deploy.RouteAwaited:
			fmt.Fprintln(log, terminal.Printable(nouns.RouteStatus(e.Route)))
		case deploy.RouteReported:
			printRoute(log, e.Route)
		case deploy.WaitStarted:
			awaited, line, ready = e.Services, NewProgress(log), map[string]bool{}
		case deploy.WaitEnded:
			line.End()
		case deploy.ServiceChanged:
			s := e.Service
			if c := s.Attention; c != nil && c.Cause == cluster.CauseImage && s.State == api.ServiceReady {
				Warn(log, s.Name+": "+c.Summary)
			}
			if awaited <= maxFollowed {
				fmt.Fprintf(log, "%s: %s\n", s.Name, terminal.Escape(s.Status()))
				return
			}
			if s.State == api.ServiceReady || s.State == api.ServiceEnded {
				ready[s.ID] = true
			}
			if line.Due() {
				line.Draw("waiting for %s: %d ready", Plural(awaited, "service"), len(ready))
			}
		}
	}
}

// printRoute prints the state of a route. The controller cannot know whether singlevm forwards this
// machine's localhost to the ingress.
func printRoute(log io.Writer, r api.Route) {
	if cluster.IsLocalHost(r.Host) && host.SinglevmLacksIngress(os.Getenv(client.EnvController), os.DirFS("/")) {
		Warn(log, fmt.Sprintf("%s is not served yet; run `%s setup --ingress`", r.URL, hint.Sudo(hint.Program("singlevm"))))
		return
	}
	if r.Attention != nil {
		fmt.Fprint(log, "warning: ")
	}
	fmt.Fprintln(log, terminal.Printable(nouns.RouteStatus(r)))
}
