package supervisor

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestServicesFollowTheGuest(t *testing.T) {
	s := bareSupervisor(t)
	g := vmtest.NewFakeGuest(t, s.layout.Dir("vm"))
	at := netip.MustParseAddrPort(g.Listener.Addr().String())
	r := state.Record{Name: "vm", User: "me", HostKey: g.Host.PublicLine, Address: at.Addr()}
	r.Spec.VM.Ports = []ccloudvm.Port{{Host: int(at.Port()), Guest: ccloudvm.SSHPort}}
	s.reset = make(chan struct{}, 1)
	s.live.set(&r)

	require.NoError(t, s.layout.Save(&r))
	s.guest.Store(s.newGuest())
	started, fail := make(chan *guest.Client), make(chan error)
	run := func(ctx context.Context, g *guestos.Guest) error {
		if now, _ := s.live.get(); !now.Complete {
			t.Error("the service runs during the set-up")
		}
		client, err := g.SSH(ctx)
		if err != nil {
			return err
		}
		started <- client
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-fail:
			return err
		}
	}
	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	group.Go(func() { s.followRecord(t.Context()) })
	group.Go(func() { s.serveGuest(t.Context(), []service{{"test", run, 0}}) })

	complete := r
	complete.Complete = true
	require.NoError(t, state.WriteJSON(s.layout.File("vm", state.RecordFile), complete))
	first := <-started
	fail <- errors.New("failed")
	if <-started != first {
		t.Error("a failed service took the connection down")
	}
	s.event(qemu.Reset{})
	second := <-started
	if second == first {
		t.Error("the connection outlived a reset")
	}
	second.Close()
	require.NoError(t, (<-started).Run(t.Context(), guest.Command{Script: "true"}))
}
