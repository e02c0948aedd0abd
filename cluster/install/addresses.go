package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
)

// NoPublicAddress is the public address of a machine that is not behind NAT.
const NoPublicAddress = "none"

func checkPublicAddress(text string) error {
	if address, _ := netip.ParseAddr(text); text == "" || text == NoPublicAddress || address.Is4() && address.IsGlobalUnicast() {
		return nil
	}
	return fmt.Errorf("%w: --public-address %q is not an IPv4 address such as 203.0.113.7, or %s", cluster.ErrInvalid, text, NoPublicAddress)
}

func tell(to func(string), sentence string) {
	if to != nil {
		to(sentence)
	}
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // a new machine has none
	return host
}

// place completes Address, and returns the keys of the section network that follow from the
// machine's addresses. had is its present cluster file, or zero.
func (f *First) place(had config.Cluster) (keys map[string]any, err error) {
	keys, before := map[string]any{}, hostOf(had.Controller.Address)
	switch f.PublicAddress {
	case "", had.Network.PublicAddress:
	case NoPublicAddress:
		if had.Network.PublicAddress != "" {
			keys["public_address"] = ""
		}
		if f.Address == "" && before != "" && before == had.Network.PublicAddress {
			_, f.Address, err = place("")
		}
	default:
		keys["public_address"] = f.PublicAddress
		if _, numeric := netip.ParseAddr(before); before == "" || numeric == nil { // a name may lead there already
			f.Address = cmp.Or(f.Address, f.PublicAddress)
		}
	}
	if keys["public_address"] != nil && f.Address != "" && before != "" && f.Address != before && !had.Replicated() {
		tell(f.Tell, "The other nodes still look for the controller at "+before+": run `ciao join` with the new address on each of them.")
	}
	link := linkOfHost(f.Address)
	if err != nil || before == "" || link == "" || link == had.Network.Underlay {
		return keys, err
	}
	if old := linkOfHost(before); !tunnelsCanMove(had) || old != "" && old != had.Network.Underlay {
		tell(f.Tell, fmt.Sprintf("Tunnels stay on %s (network.underlay), although %s is on %s.", had.Network.Underlay, f.Address, link))
		return keys, nil
	}
	if has, err := mtuOf(link); err == nil && f.MTU == 0 && has < had.Network.MTU {
		return nil, fmt.Errorf("%w: the tunnels would move to %s, whose MTU is below the cluster's %d: add --mtu %d", cluster.ErrConflict, link, had.Network.MTU, has)
	}
	keys["underlay"] = link
	tell(f.Tell, movedTunnels(had, link))
	return keys, nil
}

// linkOfHost returns the link that has an IPv4 address; empty for a name, for loopback, and for an
// address of another machine.
func linkOfHost(host string) string {
	address, _ := netip.ParseAddr(host)
	if link, err := linkOf(address); err == nil && address.Is4() && link != "lo" {
		return link
	}
	return ""
}

// tunnelsCanMove is false if an operator has pinned them, or if CNCIs have addresses on their link.
func tunnelsCanMove(had config.Cluster) bool {
	return had.Network.External == config.SharedAddress && had.Network.Address == "" && had.Network.PublicAddress == ""
}

func movedTunnels(had config.Cluster, link string) string {
	return fmt.Sprintf("Tunnels move from %s to %s (network.underlay). Instances may not reach those of other machines until these have moved too: "+
		"run `ciao init --address` on the other controllers now, and `ciao join` on the other nodes.", had.Network.Underlay, link)
}

// underlay returns the address that a joining machine proposes for its tunnels.
func (n Newcomer) underlay(had config.Cluster) (netip.Addr, api.AddressKind) {
	public, _ := netip.ParseAddr(n.PublicAddress)
	switch {
	case public.IsValid() && public != had.Network.Public():
		return public, api.AddressPublic
	case n.PublicAddress != NoPublicAddress && had.Network.Public().IsValid():
		return had.Network.Public(), api.AddressSettled
	}
	host, _, _ := endpoint(n.Address) // the request reports what is wrong with it
	_, text, _ := towards(host)
	local, _ := netip.ParseAddr(text)
	if prefix, err := netip.ParsePrefix(had.Network.Address); err == nil {
		return prefix.Addr(), api.AddressSettled
	}
	if n.PublicAddress == NoPublicAddress || had.Replicated() {
		return local, api.AddressSettled
	}
	return local, api.AddressLocal
}

// place decides the machine's own network keys. It returns the link to which its tunnels move, if
// they have followed the route to the controller so far, and that has changed.
func (n Newcomer) place(had config.Cluster, m *Membership) (moved string) {
	switch {
	case m.answer.PublicAddress.IsValid():
		m.network["public_address"] = m.answer.PublicAddress
		tell(n.Tell, fmt.Sprintf("This machine is behind NAT, and takes %s as its public address (--public-address).", m.answer.PublicAddress))
	case m.enrollment.UnderlayKind == api.AddressPublic:
		m.network["public_address"] = m.enrollment.Underlay
	case n.PublicAddress == NoPublicAddress && had.Network.PublicAddress != "":
		m.network["public_address"] = ""
	}
	if had.Controller.Address == "" || !tunnelsCanMove(had) {
		return ""
	}
	old, _, _ := towards(hostOf(had.Controller.Address))
	link, _, err := towards(hostOf(m.Settings.Controller.Address))
	if err != nil || old != had.Network.Underlay || link == old || link == "lo" {
		return ""
	}
	m.network["underlay"] = link
	tell(n.Tell, movedTunnels(had, link))
	return link
}

// explainTranslation adds a remedy to the error of a node whose tunnels fail behind NAT.
func (m *Membership) explainTranslation(node api.Node, err error) error {
	own, seen := m.enrollment.Underlay, m.answer.Seen
	switch public := m.answer.PublicAddress.IsValid() || linkOfHost(own.String()) == ""; {
	case !strings.HasPrefix(node.Reason, network.NoTunnels) || !seen.IsValid():
		return err
	case public && (seen == own || m.answer.PublicAddress.IsValid()):
		return fmt.Errorf("%w; NAT must also pass new connections for %s on to this machine", err, seen)
	case seen != own:
		return fmt.Errorf("%w; the cluster sees this machine at %s, so if there is NAT, pass --public-address here and to `ciao init`", err, seen)
	}
	return err
}

// listenForProbe listens on the port of moves, which every firewall between the machines must let
// through. It also opens that port in the machine's own firewall.
func (m Machine) listenForProbe(ctx context.Context, controller string, had config.Cluster) (net.Listener, error) {
	port := strconv.Itoa(cmp.Or(had.Launcher.MovePort, config.MovePort))
	listener, err := net.Listen("tcp4", ":"+port)
	if err != nil {
		return nil, fmt.Errorf("%w: TCP port %s is in use, so the public address cannot be tested; wait for moves to this node, or free the port", cluster.ErrConflict, port)
	}
	host, _, _ := endpoint(controller) // it has answered
	ports := m.probePorts()
	ports.Interface, _, err = towards(host)
	ports.Open = []string{port + "/tcp"}
	opened := probeListener{listener, func() error { return m.closeProbePort(context.WithoutCancel(ctx)) }}
	if err == nil {
		err = ports.Apply(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, opened.Close())
	}
	return opened, nil
}

// probePorts has a mark that no cluster can have, because the name of this one is not known yet.
func (m Machine) probePorts() *firewall.Ports {
	return &firewall.Ports{Cluster: "_join", State: m.state("join-ports.json")}
}

// closeProbePort also removes what a killed command has left.
func (m Machine) closeProbePort(ctx context.Context) error {
	ports := m.probePorts()
	if err := ports.Remove(ctx); err != nil {
		return err
	}
	return os.RemoveAll(ports.State)
}

type probeListener struct {
	net.Listener
	closePort func() error
}

func (l probeListener) Close() error { return errors.Join(l.Listener.Close(), l.closePort()) }
