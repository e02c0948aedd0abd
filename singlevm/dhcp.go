package singlevm

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
)

// dhcpArguments make dnsmasq serve DHCP, DNS and IPv6 routes on the underlay, as a data centre
// would. It reads no file of the machine's own dnsmasq, and lends no address that answers already.
func (s *Setup) dhcpArguments() []string {
	arguments := []string{
		"--keep-in-foreground", "--conf-file=/dev/null", "--log-facility=-", "--user=root",
		"--interface=" + underlayHost, "--except-interface=lo", "--bind-interfaces",
		"--dhcp-range=" + leaseFirst + "," + leaseLast + ",255.255.255.0,1h",
		"--dhcp-option=option:router," + HostAddress, "--dhcp-option=option:dns-server," + HostAddress,
		"--dhcp-leasefile=" + s.layout.leases(), "--dhcp-authoritative", "--no-ping", "--no-hosts",
		"--pid-file=" + filepath.Join(s.layout.gateway(), "dnsmasq.pid"), "--cache-size=1000",
	}
	if hasIPv6() {
		arguments = append(arguments, "--enable-ra", "--dhcp-range="+netip.MustParsePrefix(underlayPrefix6).Addr().String()+",ra-only,64,1h")
	}
	// dnsmasq follows the file by itself, and forgets what the old servers answered.
	return append(arguments, "--resolv-file="+s.layout.nameServers(), "--clear-on-reload")
}

// resolvFile is where programs of the machine find its DNS servers, whoever writes it.
const resolvFile = "/etc/resolv.conf"

// followNameServers tells the underlay's DNS server which servers the machine asks. It cannot
// follow the machine's own file, which may be a link that somebody replaces.
func (s *Setup) followNameServers() error {
	var text strings.Builder
	for _, server := range upstreams(resolvFile) {
		fmt.Fprintf(&text, "nameserver %s\n", server)
	}
	if told, err := os.ReadFile(s.layout.nameServers()); err == nil && string(told) == text.String() {
		return nil
	}
	return replaceFile(s.layout.nameServers(), []byte(text.String()), 0o644)
}

// upstreams are the machine's own DNS servers. Where its file names none, programs ask the machine
// itself (resolv.conf(5)).
func upstreams(file string) (servers []string) {
	text, _ := os.ReadFile(file) // it may be missing for the moment in which it is replaced
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || fields[0] != "nameserver" {
			continue
		}
		if address, err := netip.ParseAddr(fields[1]); err == nil {
			servers = append(servers, address.String())
		}
	}
	if len(servers) == 0 {
		return []string{"127.0.0.1"}
	}
	return servers
}
