package acme

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/acme/acmetest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// records is a resolver with fixed answers.
type records struct {
	Resolver
	aliases map[string]string // by name, or by *.PARENT
	values  []string
	err     error
}

func (r records) LookupCNAME(_ context.Context, name string) (string, error) {
	_, parent, _ := strings.Cut(name, ".")
	for _, key := range []string{name, "*." + parent} {
		if target, found := r.aliases[key]; found {
			return target, nil
		}
	}
	return name, nil
}

func (r records) LookupTXT(context.Context, string) ([]string, error) { return r.values, r.err }

func TestFollowAliases(t *testing.T) {
	m := &manager{Config: Config{Resolver: records{aliases: map[string]string{
		"_acme-challenge.a.org.": "one.auth.org.", "one.auth.org.": "Two.auth.org.",
		"*.apps.org.":            "ingress.org.",
		"_acme-challenge.b.org.": "-rf.org.",
		"_acme-challenge.c.org.": "loop.org.", "loop.org.": "_acme-challenge.c.org.",
	}}}}
	for host, want := range map[string]string{"a.org.": "two.auth.org.", "apps.org.": "", "b.org.": "", "c.org.": "", "plain.org.": ""} {
		name := "_acme-challenge." + host
		if got := m.followAliases(t.Context(), name); got != want && (want != "" || got != name) {
			t.Errorf("%s leads to %s", name, got)
		}
	}
}

func TestRecordMustBeOnEveryNameServer(t *testing.T) {
	has, stale := records{values: []string{"new"}}, records{values: []string{"old"}}
	lacks, silent := records{err: &net.DNSError{IsNotFound: true}}, records{err: errors.New("timeout")}
	for n, c := range []struct {
		own, first, second records
		want               bool
	}{{has, has, lacks, false}, {has, stale, has, false}, {lacks, has, has, true}, {lacks, has, silent, true}, {has, silent, silent, true}, {lacks, silent, silent, false}} {
		servers := map[netip.Addr]records{netip.IPv6Loopback(): c.first, netip.IPv6Unspecified(): c.second}
		m := &manager{Config: Config{Resolver: c.own, NameServer: func(a netip.Addr) Resolver { return servers[a] }}}
		if got := m.published(t.Context(), []netip.Addr{netip.IPv6Loopback(), netip.IPv6Unspecified()}, state.ACMERecord{Value: "new"}); got != c.want {
			t.Errorf("case %d: published is %t", n, got)
		}
	}
}

func TestExternalAccountBinding(t *testing.T) {
	const key = "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0LXNlY3JldC1zZWNyZXQ"
	w := newWorld(t, acmetest.Options{Bindings: map[string]string{"ops": key}})
	w.route("blue", "shop.blue.test")
	w.lead()
	w.awaitCause("shop.blue.test", cluster.CauseCA)
	includes(t, w.events(""), "--eab-key-id")
	w.configure(func(s *cluster.Ingress) {
		s.EABKeyID, s.SealedEABKey = "ops", w.keys.SealKey(cluster.EABBinding, []byte(key))
	})
	w.issued("shop.blue.test", "")
}
