package acme

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// situation is the input of plan.
type situation struct {
	now       time.Time
	settings  cluster.Ingress
	active    bool         // certificates may be ordered
	working   bool         // some ingress node serves
	addresses []netip.Addr // of the ingress

	wants        map[string]want // by the certificate's name; empty unless active
	certificates map[string]certificate
	orders       []state.ACMEOrder // oldest first
	account      state.ACMEAccount // with the current CA; no Location if its key is unreadable
	// holders returns the tenants that have a domain at or below a registered domain.
	holders func(registered string) []string

	running func(order string) bool
	lookups map[string]lookup
}

// want is the need for one certificate.
type want struct {
	tenant, domain string // ids; empty for the web UI
	granted        bool   // an operator chose the domain, so the DNS hook may know its zone
}

// certificate is a row, with the state derived from other rows.
type certificate struct {
	cluster.HostCertificate
	unreadable bool // its key cannot be decrypted
	orphaned   bool // its domain is gone, or its name now belongs to another tenant
}

func (m *manager) read(r store.Reader, now time.Time) situation {
	s := situation{now: now, settings: route.Settings(r), certificates: map[string]certificate{}}
	if s.active = m.active(s.settings); s.active {
		s.wants, s.working = wanted(r), len(proxies(r)) > 0
		// Not from r: a transaction would conflict with every change of the nodes' rows.
		s.addresses = route.Observe(m.env.Store.Latest(), m.env.Keys, now).Addresses()
	}
	s.account, _ = state.ACMEAccounts.Get(r, accountID(s.settings))
	if s.active && m.accountKey(s.account) == nil {
		s.account.Location = ""
	}
	s.orders = sorting.Sorted(state.ACMEOrders.All(r), func(a, b state.ACMEOrder) int { return a.Time.Compare(b.Time) })
	for row := range state.HostCertificates.All(r) {
		c := certificate{HostCertificate: row}
		if _, wanted := s.wants[c.Name]; wanted && c.Chain != "" {
			_, ok := m.env.Keys.OpenKey(c.Binding(), c.SealedKey)
			c.unreadable = !ok
		} else if !wanted && c.Tenant != "" {
			owner, _ := route.Owner(r, baseName(c.Name))
			c.orphaned = owner.Tenant != c.Tenant || state.Domains.Peek(r, c.Domain) == nil
		}
		s.certificates[c.Name] = c
	}
	holders := sync.OnceValue(func() map[string][]string { return holdersOf(r) })
	s.holders = func(registered string) []string { return holders()[registered] }
	return s
}

// wanted returns the certificates that the routes and the web UI need.
func wanted(r store.Reader) map[string]want {
	wants := map[string]want{}
	for _, one := range route.Resolve(r, state.AnyHost) {
		if name := one.CertificateName(); name != "" {
			wants[name] = want{tenant: one.Service.Tenant, domain: one.Domain.ID, granted: one.Domain.Token == ""}
		}
	}
	if host := route.Settings(r).RoutedWebHost(); host != "" {
		wants[host] = want{granted: true}
	}
	return wants
}

func holdersOf(r store.Reader) map[string][]string {
	holders := map[string][]string{}
	for d := range state.Domains.All(r) {
		if name := registeredDomain(d.Name); !d.Pending && !slices.Contains(holders[name], d.Tenant) {
			holders[name] = append(holders[name], d.Tenant)
		}
	}
	return holders
}

// proxies returns the ingress nodes that can answer a challenge.
func proxies(r store.Reader) (working []cluster.IngressNode) {
	for node := range state.IngressNodes.All(r) {
		if node.Connected && node.Problem == "" {
			working = append(working, node)
		}
	}
	return working
}

func directory(settings cluster.Ingress) string {
	return cmp.Or(settings.ACMEDirectory, cluster.DefaultACMEDirectory)
}

func accountID(settings cluster.Ingress) string { return hash(directory(settings)) }

// digest covers the settings whose change may let a failed order succeed.
func digest(s cluster.Ingress) string {
	text := fmt.Sprintln(s.Nodes, s.Address, s.AcceptedTerms, s.Email, directory(s), s.ACMECA, s.DNSHook)
	if len(s.ProxyProtocol) > 0 {
		text += fmt.Sprintln(s.ProxyProtocol)
	}
	return hash(text + string(s.SealedEABKey))
}

func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

func isWildcard(name string) bool { return strings.HasPrefix(name, "*.") }

func baseName(name string) string { return strings.TrimPrefix(name, "*.") }
