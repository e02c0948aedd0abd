package supervisor

import (
	"cmp"
	"context"
	"path/filepath"
	"sync"

	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// newForwarder returns the forwarder of the supervisor's machine.
func (s *supervisor) newForwarder(monitor *qemu.Monitor) (*forward.Forwarder, error) {
	var ports forward.QEMU = monitor
	if s.netstack != nil {
		ports = s.netstack
	}
	return forward.New(ports, func() (forward.Config, error) {
		var r state.Record // not s.live, which may lag behind the edit that has just ended
		err := state.ReadJSON(s.layout.File(s.record.Name, state.RecordFile), &r)
		static := state.Forwards(r.Address, r.Spec.VM.Ports)
		if err == nil && s.netstack != nil {
			if err := s.netstack.SetForwards(static); err != nil {
				s.log.Error("cannot forward a port", "err", err)
			}
		}
		return forward.Config{
			Localhost:  cmp.Or(r.Project, &state.Project{}).Localhost,
			Private:    cmp.Or(r.Project, &state.Project{}).ServicePorts,
			Name:       s.record.Name,
			Address:    r.Address,
			Static:     static,
			Auto:       r.Spec.VM.ForwardsAutomatically(),
			Restricted: r.Spec.VM.Egress.Restricted(),
		}, err
	})
}

// forwardPorts is the service of the forwarder.
func (s *supervisor) forwardPorts(ctx context.Context, g *guestos.Guest) error {
	if s.ports == nil {
		return nil
	}
	return s.ports.Serve(ctx, g)
}

// controlPorts answers commands about ports until ctx ends. It also follows the record, because an
// edit may have begun before the control socket existed.
func (s *supervisor) controlPorts(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() {
		if err := s.ports.Run(ctx, filepath.Join(s.sockets, state.PortsSocket)); err != nil {
			s.log.Error("cannot listen on the port forwarder's control socket", "err", err)
		}
	})
	for ctx.Err() == nil {
		_, changed := s.live.get()
		s.ports.Reload()
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

// forwardDocker is the service that relays its socket to the guest's engine, if it has one.
func (s *supervisor) forwardDocker(ctx context.Context, g *guestos.Guest) error {
	return forward.Socket(ctx, filepath.Join(s.sockets, state.DockerSocket), func(ctx context.Context) (guest.Stream, error) {
		return g.DialUnix(ctx, state.DockerInGuest)
	})
}
