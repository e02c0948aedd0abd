// Package egress is the only way out of a sandboxed VM (ADR 143). It applies one allow-list to the
// guest's TCP connections, its DNS queries, and its requests to an HTTP proxy.
//
// A name is looked up only if the allow-list has it, so the guest cannot send data to other
// domains through DNS. The proxy then connects to the addresses that it has checked.
package egress

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var (
	// Address is where the guest finds the proxy.
	Address = netip.MustParseAddrPort("10.0.2.100:3128")

	// hostAlias is the guest's address for the host's localhost, as in a VM without an allow-list.
	hostAlias = netip.MustParseAddr("10.0.2.2")
	localhost = netip.MustParseAddr("127.0.0.1")

	// The last label begins with a letter, because resolvers read 127.1 as an address.
	hostName = lazyregexp.New(`^([a-z0-9_-]{1,63}\.)*[a-z][a-z0-9_-]{0,62}$`)
)

const maxName = 253

// A rule is a parsed entry of an allow-list. The destination of a request is a rule for one host
// and one port.
type rule struct {
	name   string       // a host name or *.DOMAIN; empty if prefix is set
	prefix netip.Prefix // an address or a subnet
	port   uint16       // 0 means 80 and 443
}

func addressRule(ip netip.Addr, port uint16) rule {
	ip = ip.Unmap()
	return rule{prefix: netip.PrefixFrom(ip, ip.BitLen()), port: port}
}

func parse(entry string) (r rule, ok bool) {
	if strings.ContainsFunc(entry, func(r rune) bool { return r > '~' }) { // ToLower maps İ to i
		return r, false
	}
	host := entry
	if before, port, err := net.SplitHostPort(entry); err == nil {
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil || number == 0 {
			return r, false
		}
		host, r.port = before, uint16(number)
	}
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	if ip, err := netip.ParseAddr(host); host == "localhost" || ip == hostAlias {
		return addressRule(localhost, r.port), true
	} else if err == nil {
		return addressRule(ip, r.port), ip.Zone() == ""
	}
	if prefix, err := netip.ParsePrefix(host); err == nil {
		r.prefix = prefix.Masked()
		return r, true
	}
	r.name = host
	return r, len(host) <= maxName && hostName.MatchString(strings.TrimPrefix(host, "*."))
}

// parseDestination reads the HOST:PORT of a request.
func parseDestination(text string) (rule, bool) {
	r, ok := parse(text)
	return r, ok && r.port != 0 && !strings.ContainsAny(text, "*/")
}

// String returns a destination as HOST:PORT.
func (r rule) String() string {
	if r.name == "" {
		return netip.AddrPortFrom(r.prefix.Addr(), r.port).String()
	}
	return fmt.Sprintf("%s:%d", r.name, r.port)
}

// entry returns the shortest entry that allows a destination.
func (r rule) entry() string {
	host := cmp.Or(r.name, r.prefix.Addr().String())
	if r.prefix.Addr() == localhost {
		host = "localhost"
	}
	if r.name != "" && (r.port == 80 || r.port == 443) {
		return host
	}
	return net.JoinHostPort(host, strconv.Itoa(int(r.port)))
}

// covers reports whether r allows everything that other does.
func (r rule) covers(other rule) bool {
	if r.port != other.port && (r.port != 0 || other.port != 80 && other.port != 443) {
		return false
	}
	if r.name == "" {
		return r.prefix.Overlaps(other.prefix) && r.prefix.Bits() <= other.prefix.Bits()
	}
	domain, wild := strings.CutPrefix(r.name, "*")
	return r.name == other.name || wild && strings.HasSuffix(other.name, domain)
}

func isKeyword(entry string) bool { return entry == ccloudvm.EgressNone || entry == ccloudvm.EgressAny }

// listed reports whether an entry of the list covers wanted.
func listed(list ccloudvm.Egress, wanted rule) bool {
	return anyRule(list, func(r rule) bool { return r.covers(wanted) })
}

func anyRule(list ccloudvm.Egress, matches func(rule) bool) bool {
	return slices.ContainsFunc(list, func(entry string) bool { return slices.ContainsFunc(rulesOf(entry), matches) })
}

// CheckEntry returns what is wrong with entry i of a list, if anything.
func CheckEntry(list ccloudvm.Egress, i int) error {
	entry := list[i]
	switch _, ok := parse(entry); {
	case isKeyword(entry) && len(list) > 1:
		return fmt.Errorf("%s cannot be combined with other entries", entry)
	case slices.Contains([]string{"*", "all", "true", "false", "yes", "no", "on", "off"}, entry):
		return errors.New("write none to allow nothing, any to allow everything, or a list of hosts")
	case strings.HasPrefix(entry, "@") && sets()[entry] == nil:
		return fmt.Errorf("there is no set %q; there are %s", entry, setNames())
	case !ok && sets()[entry] == nil:
		return fmt.Errorf("%q is not a host; write one such as example.com, *.example.com, localhost:8080 or 192.168.1.0/24", entry)
	}
	return nil
}

// Added returns the entries of wanted that allow something which old does not.
func Added(old, wanted ccloudvm.Egress) (added []string) {
	switch {
	case !old.Restricted():
		return nil
	case !wanted.Restricted():
		return []string{ccloudvm.EgressAny}
	}
	for _, entry := range wanted {
		if slices.ContainsFunc(rulesOf(entry), func(r rule) bool { return !listed(old, r) }) {
			added = append(added, entry)
		}
	}
	return added
}

// Extend returns an allow-list with more entries.
func Extend(list ccloudvm.Egress, more []string) (ccloudvm.Egress, error) {
	if len(more) == 0 {
		return list, nil
	}
	if !list.Restricted() {
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: "--allow: there is no egress allow-list, so every host is allowed; begin one with --egress"}
	}
	for _, entry := range more {
		if len(Added(list, ccloudvm.Egress{entry})) > 0 {
			list = append(slices.DeleteFunc(slices.Clone(list), isKeyword), entry)
		}
	}
	return list, nil
}
