package acme

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/net/acme/acmetest"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

const shop = "shop.blue.test"

func TestLifeOfACertificate(t *testing.T) {
	w := newWorld(t, acmetest.Options{})
	w.config.WebHost = "cloud.test"
	w.ca.SetAddress(shop, netip.Addr{})
	w.configure(func(s *cluster.Ingress) { s.Address = netip.MustParseAddr("203.0.113.10") })
	w.route("blue", shop)
	w.lead()
	includes(t, w.awaitCause(shop, cluster.CauseNoRecord).Reason, "the name has no address record; point it to 203.0.113.10")
	w.ca.SetAddress(shop, netip.MustParseAddr("127.0.0.1"))
	first := w.issued(shop, "")
	if left := time.Until(first.RenewAt).Round(day); left != 60*day || first.Cause != "" || first.Challenge.Token != "" {
		t.Errorf("renewal in %v, cause %q, challenge %q; want 60 days and neither", left, first.Cause, first.Challenge.Token)
	}
	if web := w.issued("cloud.test", ""); web.Tenant != "" {
		t.Errorf("the web UI's certificate belongs to %q", web.Tenant)
	}
	includes(t, w.events("blue"), "HostCertificateIssued: the CA has issued a certificate for "+shop)

	// Removing and re-adding a route orders nothing. The other host shows that the loop has seen
	// the removal.
	w.route("blue", "other.blue.test")
	w.issued("other.blue.test", "")
	w.route("blue", shop)
	w.ca.SuggestRenewal(first.Chain, time.Now().Add(10*day), time.Now().Add(11*day))
	w.edit(shop, func(c *cluster.HostCertificate) { c.AskAt = time.Now() })
	moved := w.await(shop, "the suggested time", func(c cluster.HostCertificate) bool { return time.Until(c.RenewAt) < 11*day })
	if moved.Chain != first.Chain || len(w.orders()) != 3 || time.Until(moved.RenewAt) < 9*day {
		t.Errorf("renewal at %v, with orders %+v", moved.RenewAt, w.orders())
	}

	w.ca.SuggestRenewal(first.Chain, time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour))
	w.edit(shop, func(c *cluster.HostCertificate) { c.AskAt = time.Now() })
	if second := w.issued(shop, first.Chain); bytes.Equal(second.SealedKey, first.SealedKey) {
		t.Error("the renewal has reused the key")
	}
	includes(t, w.ca.Log(), "is a replacement of")

	// The longer domain of another tenant takes the name, and deleting a domain deletes the rest.
	w.grant(cluster.Domain{Tenant: "green", Name: shop})
	w.route("green", shop)
	w.await(shop, "green's certificate", func(c cluster.HostCertificate) bool { return c.Tenant == "green" && c.Chain != "" })
	w.write(func(tx store.Tx) error { return state.Domains.Delete(tx, "blue/blue.test") })
	w.await("other.blue.test", "the removal", func(c cluster.HostCertificate) bool { return c.Name == "" })
}

func TestShortLivedCertificatesAreRenewed(t *testing.T) {
	w := newWorld(t, acmetest.Options{Lifetime: 6 * time.Second})
	w.route("blue", shop)
	w.lead()
	first := w.issued(shop, "")
	if !first.RenewAt.Before(first.NotAfter) {
		t.Errorf("renewal at %v, expiry at %v", first.RenewAt, first.NotAfter)
	}
	w.issued(shop, first.Chain)
}

func TestKilledLeader(t *testing.T) {
	w := newWorld(t, acmetest.Options{})
	w.frozen.Store(true)
	w.route("blue", shop)
	w.lead()
	w.await(shop, "the challenge", func(c cluster.HostCertificate) bool { return c.Challenge.Token != "" })
	w.kill()
	excludes(t, w.ca.Log(), "POST /chalZ/") // the node has not confirmed it
	account := w.account()
	w.frozen.Store(false)
	w.lead()
	first := w.issued(shop, "")
	var outcomes []state.ACMEOutcome
	for _, order := range w.orders() {
		outcomes = append(outcomes, order.Outcome)
	}
	slices.Sort(outcomes)
	if !slices.Equal(outcomes, []state.ACMEOutcome{state.ACMEInterrupted, state.ACMEIssued}) || w.account().Location != account.Location {
		t.Errorf("orders %q, account %s; want an interrupted and an issued one with %s", outcomes, w.account().Location, account.Location)
	}

	// After a change of the cluster's CA, no key can be decrypted.
	w.keys = "second"
	w.lead()
	w.issued(shop, first.Chain)
}

func TestCADownAndForgetful(t *testing.T) {
	w := newWorld(t, acmetest.Options{})
	w.route("blue", shop)
	w.lead()
	first, account := w.issued(shop, ""), w.account()
	w.ca.Stop()
	w.renewNow(shop)
	down := w.await(shop, "the pause", func(c cluster.HostCertificate) bool { return c.Cause == cluster.CauseCA && !c.RetryAt.IsZero() })
	includes(t, down.Reason, "the CA is unreachable")
	excludes(t, down.Reason+w.events("blue"), "127.0.0.1")
	includes(t, w.events(""), "ACMEFailed", "127.0.0.1")
	if h := HealthOf(w.db.Latest()); down.Chain != first.Chain || len(w.orders()) != 1 || h.Failing != 1 || !h.FirstExpiry.Equal(first.NotAfter) {
		t.Errorf("want the old certificate, no further order, and one failing renewal; got %+v, %+v", w.orders(), h)
	}

	w.ca.Restart()
	w.endPause()
	w.issued(shop, first.Chain)
	if now := w.account(); now.Location == account.Location || !bytes.Equal(now.SealedKey, account.SealedKey) || HealthOf(w.db.Latest()).Failing != 0 {
		t.Errorf("want the same key registered again, and no failure; got %+v", now)
	}
}

func TestChangedSettings(t *testing.T) {
	w := newWorld(t, acmetest.Options{})
	var contact atomic.Value
	w.ca.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		var signed struct{ Payload string }
		if json.Unmarshal(body, &signed) == nil && strings.HasPrefix(r.URL.Path, "/my-account/") {
			payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
			contact.Store(string(payload))
		}
		return false
	})
	w.configure(func(s *cluster.Ingress) { s.ACMECA = "" })
	w.route("blue", shop)
	w.lead()
	w.awaitCause(shop, cluster.CauseCA)
	includes(t, w.events(""), "unknown authority")
	if account := w.account(); len(account.SealedKey) == 0 || account.Location != "" {
		t.Errorf("want a key that is stored and not registered; got %+v", account)
	}
	w.write(func(tx store.Tx) error { // so that only the new settings can end the pause
		account := w.account()
		account.Backoff.RetryAt = time.Now().Add(day)
		return state.ACMEAccounts.Put(tx, account)
	})
	w.configure(func(s *cluster.Ingress) { s.ACMECA = w.ca.ServerCA })
	first := w.issued(shop, "")

	w.configure(func(s *cluster.Ingress) { s.Email = "ops@blue.test" })
	w.until("the new contact", func() bool { return w.account().Email == "ops@blue.test" })
	includes(t, fmt.Sprint(contact.Load()), "mailto:ops@blue.test")

	w.ca = acmetest.Start(t, acmetest.Options{HTTPPort: w.port})
	w.configure(func(s *cluster.Ingress) { s.ACMEDirectory, s.ACMECA = w.ca.Directory, w.ca.ServerCA })
	w.issued(shop, first.Chain)
}

func TestRefusals(t *testing.T) {
	w := newWorld(t, acmetest.Options{Blocked: []string{"bank.blue.test"}})
	w.route("blue", "bank.blue.test", "elsewhere.blue.test")
	w.lead()
	includes(t, w.awaitCause("bank.blue.test", cluster.CauseCA).Reason, "the CA refused the order", "forbidden by policy")
	invalid := w.awaitCause("elsewhere.blue.test", cluster.CauseCA)
	includes(t, invalid.Reason, "the CA could not validate the name", "404", "let port 80 through")
	if invalid.Failures != 1 || invalid.RetryAt.IsZero() || invalid.Challenge.Token != "" {
		t.Errorf("want one failure, a time to retry, and no challenge; got %+v", invalid)
	}
	includes(t, w.events("blue"), "HostCertificateFailed: cannot order the certificate of bank.blue.test")
	w.route("blue")

	// One tenant's rate limit is obeyed, and does not stop another tenant.
	w.ca.Intercept(func(out http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != acmetest.NewOrderPath {
			return false
		}
		out.Header().Set("Content-Type", "application/problem+json")
		out.Header().Set("Retry-After", "172800")
		out.WriteHeader(http.StatusTooManyRequests)
		_ = json.NewEncoder(out).Encode(protocol.Problem{Type: protocol.ProblemTypeRateLimited, Detail: "too many\n\x1b[2J" + strings.Repeat("x", 5000)})
		return true
	})
	w.route("blue", shop)
	limited := w.awaitCause(shop, cluster.CauseCA)
	includes(t, limited.Reason, "rate limit", "too many [2Jxxx")
	if time.Until(limited.RetryAt).Round(time.Hour) != 2*day || len(limited.Reason) > 500 {
		t.Errorf("retry at %v, with a reason of %d bytes", limited.RetryAt, len(limited.Reason))
	}
	w.ca.Intercept(nil)
	w.route("green", "green.test")
	w.issued("green.test", "")
}

func TestDNS01(t *testing.T) {
	w := newWorld(t, acmetest.Options{})
	const record = "_acme-challenge.blue.test."
	hang, hook := filepath.Join(t.TempDir(), "hang"), filepath.Join(t.TempDir(), "hook")
	require.NoError(t, os.WriteFile(hang, nil, 0o600))
	acmetest.WriteScript(t, hook, fmt.Sprintf(`#!/bin/sh
case "$1 $2" in "present _acme-challenge.broken."*) echo "bad password hunter2" >&2; exit 3 ;; esac
'%s' "$@"
if [ "$1 $2" = "present %s" ] && [ -e '%s' ]; then sleep 600; fi
`, w.ca.Hook, record, hang))
	records := func() int { values, _ := w.ca.LookupTXT(t.Context(), record); return len(values) }
	w.grant(cluster.Domain{Tenant: "blue", Name: "blue.test", Wildcard: true})
	w.route("blue", shop, "blue.test")
	w.lead()
	includes(t, w.awaitCause("*.blue.test", cluster.CauseCertificate).Reason, "ingress.dns_hook")

	// While blue's hook hangs, green's private host gets its certificate, which HTTP-01 could not.
	w.config.DNSHook = hook
	w.lead()
	w.until("blue's record", func() bool { return records() == 1 })
	w.route("green", "elsewhere.green.test", "broken.green.test")
	w.issued("elsewhere.green.test", "")
	broken := w.awaitCause("broken.green.test", cluster.CauseCertificate)
	includes(t, broken.Reason, "the DNS hook failed")
	excludes(t, broken.Reason+w.events("green"), "hunter2")
	includes(t, w.events(""), "exit status 3: bad password hunter2")

	// The next leader removes the record that this one leaves.
	w.kill()
	require.NoError(t, os.Remove(hang))
	w.lead()
	require.NoError(t, leafOf(w.issued("*.blue.test", "")).VerifyHostname("blue.test"))
	if records() != 0 || !route.Settings(w.db.Latest()).DNSHook {
		t.Errorf("%d records remain; settings %+v", records(), route.Settings(w.db.Latest()))
	}
}

func TestHookIsConfined(t *testing.T) {
	t.Setenv("CIAO_TEST_SECRET", "hunter2")
	m := &manager{Config: Config{DNSHook: filepath.Join(t.TempDir(), "hook")}}
	acmetest.WriteScript(t, m.DNSHook, "#!/bin/sh\n[ $1 = present ] || sleep 600\nseq 10000; echo \"$# <$2> <$CIAO_TEST_SECRET>\"; exit 1\n")
	err := m.runHook(t.Context(), "present", state.ACMERecord{Name: "a b;$(c)", Value: "-v"})
	if includes(t, fmt.Sprint(err), "3 <a b;$(c)> <>"); len(fmt.Sprint(err)) > 1000 {
		t.Errorf("the error has %d bytes", len(err.Error()))
	}
	m.env.TimeScale = 0.001
	includes(t, fmt.Sprint(m.runHook(t.Context(), "cleanup", state.ACMERecord{})), "did not finish in time")
}

func TestHookGetsAHomeAndTheProxy(t *testing.T) {
	t.Setenv("HOME", "")
	m := &manager{Config: Config{DNSHook: filepath.Join(t.TempDir(), "hook")}}
	m.Proxy.HTTPSProxy = "http://me:hunter2@proxy.test"
	acmetest.WriteScript(t, m.DNSHook, "#!/bin/sh\necho $https_proxy $HOME; exit 1\n")
	includes(t, fmt.Sprint(m.runHook(t.Context(), "present", state.ACMERecord{})), "http://me:***@proxy.test /")
}

func TestEveryWorkingProxyConfirms(t *testing.T) {
	w := newWorld(t, acmetest.Options{})
	a := &attempt{manager: &manager{env: loop.Env{Store: w.db}}, start: start{order: state.ACMEOrder{Name: shop}}}
	second := cluster.IngressNode{Node: "second", Connected: true}
	w.write(func(tx store.Tx) error {
		return errors.Join(state.HostCertificates.Put(tx, cluster.HostCertificate{Name: shop}), state.IngressNodes.Put(tx, second))
	})
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- a.presentHTTP(ctx, protocol.Challenge{Token: "token"}) }()
	w.until("the first node", func() bool { return slices.Contains(proxies(w.db.Latest())[0].Challenges, "token") })
	time.AfterFunc(50*time.Millisecond, cancel)
	if err := <-result; !errors.Is(err, errProxies) {
		t.Errorf("with a silent node: %v", err)
	}
	second.Problem = "port 80 is taken"
	w.write(func(tx store.Tx) error { return state.IngressNodes.Put(tx, second) })
	require.NoError(t, a.presentHTTP(t.Context(), protocol.Challenge{Token: "token"}))
}

func TestUnusableChains(t *testing.T) {
	w := newWorld(t, acmetest.Options{})
	w.route("blue", shop)
	w.lead()
	c := w.issued(shop, "")
	key, _ := w.keys.OpenKey(c.Binding(), c.SealedKey)
	_, other, err := newKey()
	require.NoError(t, err)
	for name, test := range map[string]struct {
		chain, host string
		key         []byte
		now         time.Time
	}{
		"another key":  {c.Chain, shop, other, c.NotBefore},
		"another name": {c.Chain, "blue.test", key, c.NotBefore},
		"expired":      {c.Chain, shop, key, c.NotAfter},
		"not PEM":      {"<html>", shop, key, c.NotBefore},
		"too long":     {strings.Repeat(c.Chain, 50), shop, key, c.NotBefore},
	} {
		if _, err := verify([]byte(test.chain), test.key, []string{test.host}, test.now); !errors.Is(err, errAnswer) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOwnRootsApplyOnlyToTheDirectory(t *testing.T) {
	w := newWorld(t, acmetest.Options{})
	settings := route.Settings(w.db.Latest())
	settings.ACMEDirectory = "https://ca.test/dir"
	s := new(manager).connect(settings)
	defer s.close()
	_, err := s.HTTPClient.Get(w.ca.Directory)
	includes(t, fmt.Sprint(err), "unknown authority")
}
