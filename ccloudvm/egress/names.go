package egress

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/google/renameio/v2"
)

const maxNames = 2048

// synthetic is the range of the addresses that stand for names. It is reserved for benchmarks (RFC
// 2544), so it hides no server.
var synthetic = netip.MustParsePrefix("198.18.0.0/15")

// Names gives each name that a guest looks up an address, by which a connection is later traced to
// that name. The table is only a hint: each connection is checked against the list.
//
// An address is derived from its name, so it is the same in every VM unless two names collide. When
// the table is full, its older half is dropped.
type Names struct {
	// Path is the file that keeps the table for the next supervisor, with a line "ADDRESS NAME" for
	// each entry. It is read at the first use.
	Path string

	mu    sync.Mutex
	names map[netip.Addr]string
	order []netip.Addr // least recently looked up first
}

// load reads the file once, and skips what is invalid. The caller holds n.mu.
func (n *Names) load() {
	if n.names != nil {
		return
	}
	n.names = map[netip.Addr]string{}
	text, _ := os.ReadFile(n.Path) // it is absent until the first lookup
	for line := range strings.Lines(string(text)) {
		first, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if ip, _ := netip.ParseAddr(first); synthetic.Contains(ip) && isName(name) && n.names[ip] == "" && len(n.order) < maxNames {
			n.names[ip], n.order = name, append(n.order, ip)
		}
	}
}

func (n *Names) name(ip netip.Addr) (name string, known bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.load()
	name, known = n.names[ip]
	return name, known
}

// address ignores errors of the file, without which the table still serves this process.
func (n *Names) address(name string) netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.load()
	if at := slices.IndexFunc(n.order, func(ip netip.Addr) bool { return n.names[ip] == name }); at >= 0 {
		ip := n.order[at]
		n.order = append(slices.Delete(n.order, at, at+1), ip)
		return ip
	}
	ip := derive(name, 0)
	// Some programs take addresses that end in 0 or 255 for broadcasts.
	for try := 1; n.names[ip] != "" || ip.As4()[3]%255 == 0; try++ {
		ip = derive(name, try)
	}
	if len(n.order) == maxNames {
		n.dropOlderHalf()
	}
	n.names[ip], n.order = name, append(n.order, ip)
	if file, err := os.OpenFile(n.Path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600); err == nil {
		defer file.Close()
		fmt.Fprintln(file, ip, name)
	}
	return ip
}

func (n *Names) dropOlderHalf() {
	for _, ip := range n.order[:maxNames/2] {
		delete(n.names, ip)
	}
	n.order = slices.Delete(n.order, 0, maxNames/2)
	var text []byte
	for _, ip := range n.order {
		text = fmt.Appendln(text, ip, n.names[ip])
	}
	if renameio.WriteFile(n.Path, text, 0o600) != nil {
		os.Remove(n.Path) // it must not grow
	}
}

// derive returns one of a sequence of addresses for a name.
func derive(name string, try int) netip.Addr {
	sum, first := sha256.Sum256(fmt.Appendln(nil, name, try)), synthetic.Addr().As4()
	number := binary.BigEndian.Uint32(first[:]) | binary.BigEndian.Uint32(sum[:])>>synthetic.Bits()
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, number)))
}
