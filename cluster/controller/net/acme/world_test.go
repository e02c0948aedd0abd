package acme

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/net/acme/acmetest"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// world is the loop with a store, Pebble, and one ingress node. The tenants blue and green have
// the domains blue.test and green.test.
type world struct {
	*testing.T
	db     *store.DB
	ca     *acmetest.CA
	config Config
	keys   keys
	port   int    // where the node answers challenges
	kill   func() // ends the term without a further write

	answers sync.Map    // the node's key authorizations, by token
	frozen  atomic.Bool // the node confirms no challenge
}

// keys seals under a name.
type keys string

func (k keys) SealKey(binding string, key []byte) []byte {
	return append([]byte(string(k)+binding), key...)
}
func (k keys) OpenKey(binding string, sealed []byte) ([]byte, bool) {
	return bytes.CutPrefix(sealed, []byte(string(k)+binding))
}
func (keys) OpenSecret(cluster.Secret) ([]byte, bool) { return nil, false }

func newWorld(t *testing.T, options acmetest.Options) *world {
	t.Parallel()
	db := looptest.Open(t)
	w := &world{T: t, db: db, keys: "first", kill: func() {}}
	proxy := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if answer, ok := w.answers.Load(strings.TrimPrefix(r.URL.Path, "/.well-known/acme-challenge/")); ok && !strings.HasPrefix(r.Host, "elsewhere.") {
			_, _ = io.WriteString(out, answer.(string))
		} else {
			http.NotFound(out, r)
		}
	}))
	t.Cleanup(proxy.Close)
	w.port = proxy.Listener.Addr().(*net.TCPAddr).Port
	options.HTTPPort = w.port
	w.ca = acmetest.Start(t, options)
	w.config.Resolver = w.ca
	w.configure(func(s *cluster.Ingress) {
		*s = cluster.Ingress{Nodes: []string{"node"}, AcceptedTerms: true, ACMEDirectory: w.ca.Directory, ACMECA: w.ca.ServerCA}
	})
	w.grant(cluster.Domain{Tenant: "blue", Name: "blue.test"})
	w.grant(cluster.Domain{Tenant: "green", Name: "green.test"})
	var node sync.WaitGroup
	node.Go(w.confirmChallenges)
	t.Cleanup(func() { w.kill(); node.Wait() })
	return w
}

func (w *world) confirmChallenges() {
	for range w.db.Watch(w.Context(), store.WatchOptions{Buffer: 1, Tables: []string{state.HostCertificates.Name()}}) {
		node := cluster.IngressNode{Node: "node", Connected: true}
		for c := range state.HostCertificates.All(w.db.Latest()) {
			if c.Challenge.Token != "" && !w.frozen.Load() {
				w.answers.Store(c.Challenge.Token, c.Challenge.Authorization)
				node.Challenges = append(node.Challenges, c.Challenge.Token)
			}
		}
		_, _ = w.db.Update(w.Context(), func(tx store.Tx) error { return state.IngressNodes.Put(tx, node) }) // fails when the test ends
	}
}

// fullStore refuses ordinary writes, as a store on a full disk does.
type fullStore struct{ store.Store }

func (s fullStore) Update(ctx context.Context, change func(store.Tx) error) (store.Revision, error) {
	if !store.MakesRoom(ctx) {
		return 0, store.ErrUnavailable
	}
	return s.Store.Update(ctx, change)
}

// lead begins a new term. Its store is full, which must not stop any order.
func (w *world) lead() {
	w.kill()
	config := w.config
	w.kill = looptest.Lead(w, loop.Env{Store: fullStore{w.db}, Keys: w.keys}, config.Run)
}

func (w *world) write(change func(store.Tx) error) {
	w.Helper()
	looptest.Write(w, w.db, change)
}

func (w *world) configure(change func(*cluster.Ingress)) {
	w.write(func(tx store.Tx) error {
		settings := route.Settings(tx)
		change(&settings)
		return state.Ingress.Put(tx, settings)
	})
}

func (w *world) grant(d cluster.Domain) {
	d.ID = d.Tenant + "/" + d.Name
	w.write(func(tx store.Tx) error { return state.Domains.Put(tx, d) })
}

// route replaces the hosts of a tenant.
func (w *world) route(tenant string, hosts ...string) {
	service := cluster.Service{ID: tenant, Tenant: tenant, Name: "web"}
	for _, host := range hosts {
		service.Spec.Routes = append(service.Spec.Routes, cluster.Route{Host: host, Port: 80})
	}
	w.write(func(tx store.Tx) error { return state.Services.Put(tx, service) })
}

// edit changes a certificate's row, to simulate the passing of time.
func (w *world) edit(name string, change func(*cluster.HostCertificate)) {
	w.write(func(tx store.Tx) error {
		c, err := state.HostCertificates.Get(tx, name)
		change(&c)
		return errors.Join(err, state.HostCertificates.Put(tx, c))
	})
}

func (w *world) renewNow(name string) {
	w.edit(name, func(c *cluster.HostCertificate) { c.RenewAt = time.Now() })
}

func (w *world) endPause() {
	w.write(func(tx store.Tx) error {
		account := w.account()
		account.Backoff.RetryAt = time.Now()
		return state.ACMEAccounts.Put(tx, account)
	})
}

func (w *world) account() state.ACMEAccount {
	account, _ := state.ACMEAccounts.Get(w.db.Latest(), accountID(route.Settings(w.db.Latest())))
	return account
}

func (w *world) orders() []state.ACMEOrder {
	return slices.Collect(state.ACMEOrders.All(w.db.Latest()))
}

// events returns the messages of a tenant's events; without a tenant, of those for operators.
func (w *world) events(tenant string) (text string) {
	for row := range state.Events.All(w.db.Latest()) {
		for e := range row.All {
			if e.Tenant == tenant {
				text += e.Reason + ": " + e.Message + "\n"
			}
		}
	}
	return text
}

func (w *world) until(what string, holds func() bool) {
	w.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			w.Fatalf("waited in vain for %s\ncertificates: %+v\norders: %+v\nevents: %s",
				what, slices.Collect(state.HostCertificates.All(w.db.Latest())), w.orders(), w.events(""))
		}
	}
}

func (w *world) await(name, what string, holds func(cluster.HostCertificate) bool) (c cluster.HostCertificate) {
	w.Helper()
	w.until(what+" of "+name, func() bool {
		c, _ = state.HostCertificates.Get(w.db.Latest(), name)
		return holds(c)
	})
	return c
}

func (w *world) awaitCause(name string, cause cluster.Cause) cluster.HostCertificate {
	w.Helper()
	return w.await(name, "cause "+string(cause), func(c cluster.HostCertificate) bool { return c.Cause == cause })
}

// issued waits for a certificate other than old, and checks it as a client would.
func (w *world) issued(name, old string) cluster.HostCertificate {
	w.Helper()
	c := w.await(name, "a new certificate", func(c cluster.HostCertificate) bool { return c.Chain != "" && c.Chain != old })
	key, _ := w.keys.OpenKey(c.Binding(), c.SealedKey)
	pair, err := tls.X509KeyPair([]byte(c.Chain), key)
	require.NoError(w, err)
	options := x509.VerifyOptions{
		Roots:         x509.NewCertPool(),
		Intermediates: x509.NewCertPool(),
		DNSName:       strings.Replace(name, "*", "any", 1),
		CurrentTime:   c.NotAfter,
	}
	options.Roots.AppendCertsFromPEM([]byte(w.ca.Root()))
	options.Intermediates.AppendCertsFromPEM([]byte(c.Chain))
	_, err = pair.Leaf.Verify(options)
	require.NoError(w, err)
	return c
}

func includes(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func excludes(t testing.TB, text, part string) {
	t.Helper()
	if strings.Contains(text, part) {
		t.Errorf("%q must not be in:\n%s", part, text)
	}
}
