package dhcp

import (
	"net/netip"
	"os"
	"slices"
	"strings"
)

// ResolvFiles name a machine's DNS servers. The first is what programs read; where it names
// systemd-resolved's stub, the second has the servers behind that.
var ResolvFiles = []string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"}

// NameServers reads a machine's DNS servers from files in the format of resolv.conf(5). It returns
// the servers that a CNCI can query itself, from the first file that has any; reachable says which
// those are. If there are none, it returns [RelayAddress], and the first file's servers as relayed.
func NameServers(files []string, reachable func(netip.Addr) bool) (servers, relayed []netip.Addr) {
	for _, file := range files {
		direct := slices.DeleteFunc(readResolv(file), func(a netip.Addr) bool { return !a.Is4() || a.IsLoopback() || !reachable(a) })
		if len(direct) > 0 {
			return direct, nil
		}
	}
	if relayed = readResolv(files[0]); len(relayed) == 0 {
		relayed = []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})} // the resolver's default
	}
	return []netip.Addr{RelayAddress}, relayed
}

func readResolv(file string) (servers []netip.Addr) {
	text, _ := os.ReadFile(file) // it may be missing while it is replaced
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == "nameserver" {
			if server, err := netip.ParseAddr(fields[1]); err == nil {
				servers = append(servers, server)
			}
		}
	}
	return servers
}
