package cli

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

// foreground runs a command or a shell of the user. In a project's VM, it repairs the guest_only
// mounts, enters the dev container, and forwards the ports that open meanwhile from localhost.
func (c *command) foreground(ctx context.Context, m *instance.Manager, name string, cmd guest.Command, s session) error {
	r, err := m.Record(name)
	if err != nil {
		return err
	}
	if err := checkNotPassed(cmd.Env, r.Secrets); err != nil {
		return err
	}
	m.NoteVisit(name)
	m.AwaitFileEvents(ctx, name)
	s.prepare = func(g *guestos.Guest) {
		if restored, err := project.RestoreGuestOnly(ctx, g, r); err != nil {
			c.say("warning: %v; run `%s`", err, terminal.Printable(m.UpCommand(name)))
		} else if restored {
			c.say("ccloudvm: mounted the guest's own %s again; removing such a directory on the host does not empty it", guestOnlyData(m, name))
		}
	}
	if r.Project != nil && r.Project.DevContainer != "" && r.Complete && !s.vm {
		cmd = project.InDevContainer(cmd)
	}
	if r.Project != nil && r.Project.Localhost != nil {
		defer c.followPorts(ctx, m, name)()
	}
	return c.inGuest(ctx, m, name, cmd, s)
}

// followPorts forwards each port that the guest opens from localhost, until stop is called.
func (c *command) followPorts(ctx context.Context, m *instance.Manager, name string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	releases := map[int]func(){} // by guest port
	before, _ := m.Ports(ctx, name)
	for port := range forward.ForLocalhost(before.Forwards) {
		releases[port] = func() {}
	}
	follow := func(open forward.Localhost) {
		for port, release := range releases {
			if open[port] == 0 {
				release()
				delete(releases, port)
			}
		}
		for port, host := range open {
			if releases[port] != nil || len(releases) >= forward.MaxLocalhost {
				continue
			}
			got, release, err := m.OnLocalhost(ctx, name, forward.Localhost{port: host})
			if err != nil {
				continue
			}
			if releases[port] = release; got[port] != 0 && got[port] != port {
				// The terminal may be in raw mode.
				fmt.Fprintf(c.streams.Err, "ccloudvm: the guest's port %d is localhost:%d on this host\r\n", port, got[port])
			}
		}
	}
	var group sync.WaitGroup
	group.Go(func() {
		defer follow(nil)
		for wait.Sleep(ctx, 250*time.Millisecond) == nil {
			if report, err := m.Ports(ctx, name); err == nil {
				follow(forward.ForLocalhost(report.Forwards))
			}
		}
	})
	return func() {
		cancel()
		group.Wait()
	}
}
