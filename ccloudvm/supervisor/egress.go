package supervisor

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/net/http/httpproxy"
	"golang.org/x/net/netutil"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/netstack"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// sandboxNIC returns the device whose frames the supervisor handles (ADR 143).
func sandboxNIC(r *state.Record, sockets string) qemu.NIC {
	wire := &qemu.Wire{Own: filepath.Join(sockets, state.DeviceSocket), Peer: filepath.Join(sockets, state.NetstackSocket)}
	return qemu.NIC{MAC: r.MAC, MTU: netstack.MTU, Wire: wire}
}

// confine prepares the network of a sandbox whose machine is about to start, from saved RAM unless
// that is nil.
func (s *supervisor) confine(m *qemu.Machine, saved *state.Suspension) error {
	s.closeNetstack() // of an earlier attempt
	os.Remove(s.layout.File(s.record.Name, state.HandOverFile))
	switch {
	case !s.record.Spec.VM.Egress.Restricted():
		return nil
	case s.userNet:
		return s.useUserNet(m)
	case saved != nil:
		if err := os.WriteFile(s.names.Path, []byte(saved.Names), 0o600); err != nil {
			return err
		}
	}
	return s.openNetstack()
}

// openNetstack creates a sandbox's network, and binds its forwarded ports.
func (s *supervisor) openNetstack() error {
	mac, err := net.ParseMAC(s.record.HardwareAddress())
	if err != nil {
		return err
	}
	if s.netstack, err = netstack.New(s.record.Name, mac, gateway{s}); err != nil {
		return fmt.Errorf("cannot create the sandbox's network: %w", err)
	}
	return s.netstack.SetForwards(state.Forwards(s.record.Address, s.record.Spec.VM.Ports))
}

func (s *supervisor) closeNetstack() {
	if s.netstack != nil {
		s.netstack.Close()
		s.netstack = nil
	}
}

// serveEgress is a sandbox's way out until ctx ends.
func (s *supervisor) serveEgress(ctx context.Context) error {
	if s.netstack == nil {
		return s.serveHandOvers(ctx)
	}
	wire := sandboxNIC(s.record, s.sockets).Wire
	return s.netstack.Serve(ctx, wire.Peer, wire.Own)
}

// gateway passes a guest's traffic to the proxy with the current keys.
type gateway struct{ s *supervisor }

func (g gateway) Resolve(name string) (netip.Addr, bool) { return g.s.keys.Load().proxy.Resolve(name) }
func (g gateway) Unresolved(name string)                 { g.s.keys.Load().proxy.Unresolved(name) }
func (g gateway) Rejected(to netip.AddrPort, why string) { g.s.keys.Load().proxy.Rejected(to, why) }

// Connect closes the connection when its keys are replaced.
func (g gateway) Connect(ctx context.Context, to netip.AddrPort, accept func() (net.Conn, error)) {
	k := g.s.keys.Load()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(k.current, cancel)()
	k.proxy.Connect(ctx, to, accept)
}

// maxGitConnections bounds what the host's other users can hold open, too.
const maxGitConnections = 64

// startGitRelay serves git for the rest of this process's life, unless it does already. It prefers
// the port of the supervisor that it has replaced, which the guest knows.
func (s *supervisor) startGitRelay() error {
	if !s.relaysGit.CompareAndSwap(false, true) {
		return nil
	}
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", s.notes().GitRelay))
	if err != nil {
		listener, err = net.Listen("tcp", "127.0.0.1:0")
	}
	if err != nil {
		s.relaysGit.Store(false)
		return err
	}
	s.note(func(r *state.Run) { r.GitRelay = listener.Addr().(*net.TCPAddr).Port })
	go s.newProxy().ServeGit(context.Background(), netutil.LimitListener(listener, maxGitConnections), func() []egress.Secret { return s.keys.Load().secrets })
	return nil
}

func (s *supervisor) newProxy() *egress.Proxy {
	proxy := &egress.Proxy{List: s.allowList, Lookup: net.DefaultResolver.LookupNetIP, Log: s.egressLog, Names: s.names}
	if p, err := workload.HostProxy(os.Getenv); err != nil {
		proxy.Upstream = func(*url.URL) (*url.URL, error) { return nil, err }
	} else {
		proxy.Upstream = (&httpproxy.Config{HTTPProxy: p.HTTP, HTTPSProxy: p.HTTPS, NoProxy: p.No}).ProxyFunc()
	}
	return proxy
}

// howToAllow is the proxy's Remedy.
func (s *supervisor) howToAllow(entry string) string {
	switch r, _ := s.live.get(); {
	case r.Throwaway.Owned():
		return "to allow it, pass " + guest.Quote("--allow", entry)
	case !r.Complete:
		return "add " + entry + " to that list"
	}
	return "to allow it, run this on the host: " + guest.Quote("ccloudvm", "edit", s.record.Name, "--allow", entry)
}

// allowList reads the record's file, because s.live may lag behind an edit that has just returned.
func (s *supervisor) allowList() (ccloudvm.Egress, <-chan struct{}) {
	_, changed := s.live.get()
	var r state.Record
	if err := state.ReadJSON(s.layout.File(s.record.Name, state.RecordFile), &r); err != nil {
		return ccloudvm.Egress{ccloudvm.EgressNone}, changed
	}
	return r.Spec.VM.Egress, changed
}
