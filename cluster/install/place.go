package install

import (
	"cmp"
	"fmt"
	"io/fs"
	"net"
	"net/netip"

	"github.com/ciaocloud/ciao/cluster"
)

// place is the link by which others reach this machine, and its address if none was asked for.
func place(wanted string) (link, address string, err error) {
	if ip, err := netip.ParseAddr(wanted); err == nil {
		if link, err := linkOf(ip); err == nil {
			return link, wanted, nil
		}
	}
	// addresses for documentation, which are beyond every network of the machine's own
	link, address, err = towards("192.0.2.1", "2001:db8::1")
	return link, cmp.Or(wanted, address), err
}

// towards is the link by which this machine reaches one of the hosts, and its address there.
// Nothing is sent.
func towards(hosts ...string) (link, address string, err error) {
	for _, host := range hosts {
		connection, err := net.Dial("udp", net.JoinHostPort(host, "9"))
		if err != nil {
			continue
		}
		local, _ := netip.ParseAddrPort(connection.LocalAddr().String())
		_ = connection.Close() // nothing was sent
		if link, err := linkOf(local.Addr()); err == nil {
			return link, local.Addr().String(), nil
		}
	}
	return "", "", fmt.Errorf("%w: this machine has no route to other machines, so its address is unknown: pass --address", cluster.ErrNotFound)
}

// linkOf is the name of the link that has an address.
func linkOf(address netip.Addr) (string, error) {
	links, err := net.Interfaces()
	if err != nil {
		return "", err
	}
	for _, link := range links {
		addresses, _ := link.Addrs() // a link may vanish meanwhile
		for _, one := range addresses {
			if prefix, err := netip.ParsePrefix(one.String()); err == nil && prefix.Addr() == address {
				return link.Name, nil
			}
		}
	}
	return "", fs.ErrNotExist
}
