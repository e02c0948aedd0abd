package kernel

import (
	"cmp"
	"io"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/dhcp"
)

// shared is what a CNCI uses of its machine.
type shared struct {
	config  SharedAddress
	machine *machineSpace
	address *machineAddress
	ports   *publisher
	relay   *dhcp.Relay // nil until the machine's DNS servers need one
}

func openShared(config SharedAddress, table string) (*shared, error) {
	machine, err := openMachine(config.Machine)
	if err != nil {
		return nil, err
	}
	return &shared{
		config:  config,
		machine: machine,
		address: &machineAddress{links: machine.links, link: config.Link, wanted: config.Address},
		ports:   &publisher{machine: machine.namespace, table: table, reserved: config.Reserved, held: map[network.MachinePort]io.Closer{}},
	}, nil
}

// adapt is the wanted state behind a machine's address. The tenant does not reach the machine's
// network, where the other machines are. A point-to-point link does not say how large that network
// is, so all private ranges are closed. There are no external IPs: the network would have to grant
// them.
func (s *shared) adapt(wanted network.CNCI) (network.CNCI, []network.Unclaimed) {
	var unable []network.Unclaimed
	for _, m := range wanted.Mappings {
		unable = append(unable, network.Unclaimed{External: m.External,
			Problem: "external IPs do not work where subnets share their machine's address; publish a port, or ask the operator for network.external: own"})
	}
	wanted.Mappings, wanted.Lent, wanted.Public = nil, nil, cmp.Or(s.config.Public, s.address.last.Addr())
	if wanted.Exceptions != nil { // while Blocked has only the operator's prefixes
		wanted.Exceptions = wanted.Exceptions.On(s.address.last.Addr(), wanted)
	}
	wanted.Blocked = append(slices.Clone(wanted.Blocked), s.address.last.Masked())
	if s.address.pointToPoint || s.config.ClosePrivate {
		wanted.Blocked = append(wanted.Blocked, network.PrivateRanges(s.config.Allowed)...)
	}
	return wanted, unable
}

// nameServers returns the DNS servers for dnsmasq in the namespace cnci. If the machine is its own
// DNS server, that is a relay, because the machine is closed to the CNCI.
func (s *shared) nameServers(cnci *os.File) (servers []netip.Addr, err error) {
	files := s.config.ResolvFiles
	if files == nil {
		files = dhcp.ResolvFiles
	}
	servers, relayed := dhcp.NameServers(files, s.reachable)
	switch {
	case s.relay != nil:
		s.relay.SetServers(relayed)
	case relayed != nil:
		s.relay, err = dhcp.StartRelay(cnci, s.machine.namespace, relayed)
	}
	return servers, err
}

// reachable reports whether a CNCI reaches an address. The way out closes the machine's own
// addresses, and the networks on its bridges, where a resolver may run in a container.
func (s *shared) reachable(address netip.Addr) bool {
	routes, err := s.machine.links.RouteGet(address.AsSlice())
	if err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_UNICAST {
		return false
	}
	link, err := s.machine.links.LinkByIndex(routes[0].LinkIndex)
	return err == nil && (link.Type() != "bridge" || routes[0].Gw != nil && link.Attrs().Name == s.config.Link)
}

// stopRelay stops the DNS relay, if there is one.
func (s *shared) stopRelay() {
	if s.relay != nil {
		_ = s.relay.Close() // nothing is buffered
		s.relay = nil
	}
}
