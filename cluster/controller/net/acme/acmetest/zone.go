package acmetest

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/miekg/dns"

	"github.com/ciaocloud/ciao/internal/require"
)

// Zone is the DNS that the CA sees. Its lookup methods are those of net.Resolver, without a
// network.
type Zone struct {
	// Hook is a shell script for ingress.dns_hook, which sets this zone's TXT records.
	Hook string

	records   string // directory with a file NAME,VALUE for each TXT record
	fallback  netip.Addr
	addresses sync.Map // netip.Addr, by name with the final dot
}

// hook stores the records in the script's directory.
const hook = `#!/bin/sh
set -eu
record="$(dirname "$0")/records/$2,$3"
case $1 in
present) : >"$record" ;;
cleanup) rm -f "$record" ;;
*) exit 2 ;;
esac
`

func newZone(t testing.TB, fallback netip.Addr) *Zone {
	directory := t.TempDir()
	z := &Zone{Hook: filepath.Join(directory, "dns-hook"), records: filepath.Join(directory, "records"), fallback: fallback}
	require.NoError(t, os.Mkdir(z.records, 0o755))
	WriteScript(t, z.Hook, hook)
	return z
}

// WriteScript writes an executable file. No process is forked meanwhile, because one that inherited
// the open file would make running it fail with ETXTBSY.
func WriteScript(t testing.TB, path, text string) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o755))
}

// SetAddress gives a name its own address. With the zero address, the name has none.
func (z *Zone) SetAddress(name string, address netip.Addr) {
	z.addresses.Store(dns.CanonicalName(name), address)
}

// LookupNetIP returns a name's address.
func (z *Zone) LookupNetIP(_ context.Context, _, name string) ([]netip.Addr, error) {
	address := z.fallback
	if own, ok := z.addresses.Load(dns.CanonicalName(name)); ok {
		address = own.(netip.Addr)
	}
	if !address.IsValid() {
		return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	return []netip.Addr{address}, nil
}

// LookupTXT returns the values that Hook has set for a name.
func (z *Zone) LookupTXT(_ context.Context, name string) (values []string, err error) {
	files, err := os.ReadDir(z.records)
	for _, file := range files {
		if value, ok := strings.CutPrefix(file.Name(), dns.CanonicalName(name)+","); ok {
			values = append(values, value)
		}
	}
	return values, err
}

// LookupCNAME returns the name itself, because the zone has no aliases.
func (z *Zone) LookupCNAME(_ context.Context, name string) (string, error) { return name, nil }

// LookupNS finds no name servers.
func (z *Zone) LookupNS(context.Context, string) ([]*net.NS, error) { return nil, nil }

// ServeDNS implements dns.Handler.
func (z *Zone) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	reply := new(dns.Msg).SetReply(query)
	reply.Authoritative, reply.RecursionAvailable = true, true
	for _, q := range query.Question {
		header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET}
		addresses, _ := z.LookupNetIP(context.Background(), "ip", q.Name)
		for _, address := range addresses {
			if q.Qtype == dns.TypeA && address.Is4() {
				reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: address.AsSlice()})
			} else if q.Qtype == dns.TypeAAAA && address.Is6() {
				reply.Answer = append(reply.Answer, &dns.AAAA{Hdr: header, AAAA: address.AsSlice()})
			}
		}
		if q.Qtype == dns.TypeTXT {
			values, _ := z.LookupTXT(context.Background(), q.Name)
			for _, value := range values {
				reply.Answer = append(reply.Answer, &dns.TXT{Hdr: header, Txt: []string{value}})
			}
		}
	}
	_ = w.WriteMsg(reply) // the client has gone
}

// serveZone serves by TCP, which Pebble uses, and optionally by UDP. It returns the address.
func (ca *CA) serveZone(address string, udp bool) string {
	ca.t.Helper()
	listener := ca.listen(address)
	go dns.ActivateAndServe(listener, nil, ca.Zone)
	ca.t.Cleanup(func() { _ = listener.Close() })
	if udp {
		var conn net.PacketConn
		require.NoError(ca.t, ca.inside(func() (err error) {
			conn, err = net.ListenPacket("udp", address)
			return err
		}))
		go dns.ActivateAndServe(nil, conn, ca.Zone)
		ca.t.Cleanup(func() { _ = conn.Close() })
	}
	return listener.Addr().String()
}
