package supervisor

import (
	"context"
	"net/netip"
	"os"
	"sync"

	"github.com/ciaocloud/ciao/ccloudvm/lan"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// nics are the devices by which a machine is on its networks.
func nics(l state.Layout, r *state.Record, sockets string) (list []qemu.NIC) {
	for _, n := range r.Attachments() {
		list = append(list, qemu.NIC{MAC: n.MAC, Wire: l.Wire(sockets, n)})
	}
	return list
}

// openNetworks makes the folders in which QEMU has its sockets.
func (s *supervisor) openNetworks() error {
	for _, n := range s.record.Attachments() {
		if err := os.MkdirAll(s.layout.NetworkDir(s.sockets, n.Name), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// serveNetworks carries the frames of the machine's networks until ctx ends, where no other
// supervisor does.
func (s *supervisor) serveNetworks(ctx context.Context) {
	var group sync.WaitGroup
	for _, n := range s.layout.AsStarted(s.record).Attachments() {
		subnet := n.Address.As4()[2]
		names := &lan.Names{Address: state.NetworkAddress(subnet, 1), Domain: n.Name + state.NetworkDomain,
			Find: func(name string) []netip.Addr { return s.layout.Addresses(n.Name, name) }}
		group.Go(func() {
			lan.Network{Dir: s.layout.NetworkDir(s.sockets, n.Name), Names: names, Log: s.log}.Serve(ctx)
		})
	}
	group.Wait()
}

// leaveNetworks removes the sockets of a QEMU that has ended.
func (s *supervisor) leaveNetworks() {
	for _, n := range s.layout.AsStarted(s.record).Attachments() {
		os.Remove(s.layout.Wire(s.sockets, n).Own)
	}
}
