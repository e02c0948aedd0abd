package route

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestWhatATenantCannotClaim(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.grant(greenID, "apps.example.org")
		f.claim(greenID, "example.net")
		f.configure(func(s *cluster.Ingress) { s.WebHost = "cloud.example.com" })
		for _, c := range []struct {
			name  string
			class error
			text  string
		}{
			{"example.org", cluster.ErrConflict, "ask an operator"},
			{"APPS.example.org.", cluster.ErrConflict, "ask an operator"},
			{"a.apps.example.org", cluster.ErrConflict, "ask an operator"},
			{"cloud.example.com", cluster.ErrConflict, "ask an operator"},
			{"co.uk", cluster.ErrInvalid, "public suffix"},
			{"github.io", cluster.ErrInvalid, "public suffix"},
			{"internal", cluster.ErrInvalid, "public suffix"},
			{"*.example.com", cluster.ErrInvalid, "covers all names below it"},
			{"https://example.com", cluster.ErrInvalid, "leave out the scheme"},
			{strings.Repeat("a.", 118) + "example.com", cluster.ErrInvalid, "too long"},
		} {
			_, err := f.manager.Claim(f.Context(), blueID, c.name, false)
			f.refused(err, c.class, c.text)
		}
		_, err := f.manager.Claim(f.Context(), blueID, "example.com", true)
		f.refused(err, cluster.ErrPermission, "only an operator")

		f.claim(blueID, "myapps.example.org")
		f.claim(blueID, "example.net") // green's is only pending
		first, again := f.claim(blueID, "Bücher.example"), f.claim(blueID, "xn--bcher-kva.example")
		if _, owned := Owner(f.db.Latest(), first.Name); owned || first.ID != again.ID || first.Token != again.Token || len(first.Token) < 20 {
			t.Errorf("two claims of one name are %+v and %+v; it is owned: %t", first, again, owned)
		}
	})
}

func TestGrants(t *testing.T) {
	withFixture(t, func(f *fixture) {
		try := func(name string, wildcard bool) error {
			_, err := f.manager.Grant(f.Context(), blueID, name, wildcard)
			return err
		}
		f.grant(greenID, "example.org")
		f.serve(greenID, "web", cluster.Route{Host: "www.shop.example.org"})
		f.refused(try("example.org", false), cluster.ErrConflict, "another tenant has it")
		f.refused(try("shop.example.org", false), cluster.ErrConflict, "would end routes of another tenant (1 in all)")
		f.grant(blueID, "blog.example.org")
		f.grant(blueID, "org")
		for host, want := range map[string]string{"a.blog.example.org": blueID, "www.shop.example.org": greenID, "other.org": blueID} {
			if owner, _ := Owner(f.db.Latest(), host); owner.Tenant != want {
				t.Errorf("%s belongs to %+v", host, owner)
			}
		}

		claimed := f.claim(blueID, "example.com")
		f.refused(try("example.com", true), cluster.ErrConflict, "ingress.dns_hook")
		f.configure(func(s *cluster.Ingress) { s.DNSHook = true })
		require.NoError(t, try("example.com", true))
		if d := f.grant(blueID, "example.com"); d.ID != claimed.ID || d.Pending || d.Token != "" || !d.Wildcard {
			t.Errorf("the granted claim is %+v", d)
		}

		f.overtake = func() { f.grant(greenID, "example.net") }
		f.refused(try("example.net", false), cluster.ErrConflict, "another tenant has it")
	})
}

// verifying runs the loop until the returned function is called.
func (f *fixture) verifying() (stop func()) {
	return looptest.Lead(f, loop.Env{Store: f.db}, Verifier{f}.Run)
}

// after checks the reason of a domain after some time. An empty one means that it is active.
func (f *fixture) after(pause time.Duration, d cluster.Domain, reason string) {
	f.Helper()
	time.Sleep(pause)
	synctest.Wait()
	d, _ = state.Domains.Get(f.db.Latest(), d.ID)
	if d.Pending != (reason != "") || !strings.Contains(d.Reason, reason) || strings.Contains(d.Reason, "private") {
		f.Errorf("the domain is %+v, want the reason %q", d, reason)
	}
}

func TestClaimIsVerified(t *testing.T) {
	withFixture(t, func(f *fixture) {
		stop := f.verifying()
		defer func() { stop() }()
		blue, green := f.claim(blueID, "example.org"), f.claim(greenID, "shop.example.org")
		f.after(time.Minute, blue, "create the TXT record _ciao-challenge.example.org with the value "+blue.Token)
		f.publish(blue.Record(), "private", green.Token)
		f.after(time.Minute, blue, "has another value")

		time.Sleep(7 * 24 * time.Hour)
		f.lookups()
		if time.Sleep(24 * time.Hour); f.lookups() != 8 {
			t.Error("two old claims are not looked up four times a day each")
		}
		f.publish(blue.Record(), "private", blue.Token)
		f.claim(blueID, "example.org")
		f.after(promptPause, blue, "")
		if d := f.grant(blueID, "example.org"); d.Token != "" {
			t.Errorf("a grant has not replaced the verified claim: %+v", d)
		}

		f.publish(green.Record(), green.Token)
		stop()
		stop = f.verifying() // a new leader
		f.after(time.Second, green, "ask an operator")
	})
}

func TestSlowNameServersDelayOnlyTheirTenant(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var slow []cluster.Domain
		for n := range 3 * maxLookups {
			slow = append(slow, f.claim(greenID, fmt.Sprintf("d%d.slow.example", n)))
		}
		defer f.verifying()()
		time.Sleep(time.Second)
		blue := f.claim(blueID, "example.org")
		f.publish(blue.Record(), blue.Token)
		f.after(shortestPause, blue, "")
		f.after(time.Duration(len(slow))*lookupTimeout, slow[len(slow)-1], "the DNS lookup has failed")
	})
}
