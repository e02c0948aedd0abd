package proxysync

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/require"
)

func (w *world) issue(name, tenant string, life time.Duration) {
	c := cluster.HostCertificate{Name: name, Tenant: tenant, Chain: "chain of " + name, NotAfter: time.Now().Add(life)}
	c.SealedKey = w.keys.SealKey(c.Binding(), []byte("key"))
	w.update(func(tx store.Tx) error { return state.HostCertificates.Put(tx, c) })
}

func prefixes(texts ...string) (all []netip.Prefix) {
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}

func TestState(t *testing.T) {
	inWorld(t, func(w *world) {
		w.configure(func(i *cluster.Ingress) {
			i.Nodes, i.Address = []string{"a"}, netip.MustParseAddr("192.0.2.50")
			i.WebHost, i.TrustedProxies = "cloud.blue.example", prefixes("10.0.0.0/8")
		})
		blue := w.addService("blue", "shop", 1,
			cluster.Route{Host: "shop.blue.example"},
			cluster.Route{Host: "shop.blue.example", Path: "/api", Port: 9000, Protocol: cluster.RouteH2C, Allow: []string{"10.8.0.0/16"}},
			cluster.Route{Host: "cloud.blue.example"})
		green := w.addService("green", "old", 1,
			cluster.Route{Host: "shop.blue.example", Path: "/admin"},
			cluster.Route{Host: "green.example", Redirect: "www.green.example", Certificate: cluster.NoCertificate})
		w.issue("shop.blue.example", "blue", time.Hour)
		w.issue("cloud.blue.example", "", time.Hour)
		w.issue("unused.blue.example", "blue", time.Hour)
		w.update(edit(state.Tenants, "green", func(t *cluster.Tenant) { t.Quota.Requests = 7 }))
		w.update(func(tx store.Tx) error {
			return state.Pools.Put(tx, cluster.Pool{ID: "p", Prefixes: prefixes("203.0.113.0/28")})
		})
		w.update(edit(state.Nodes, "c", func(n *cluster.Node) { n.Addresses = []netip.Addr{netip.MustParseAddr("2001:db8::c")} }))
		w.update(func(tx store.Tx) error {
			return state.Instances.Put(tx, cluster.Instance{ID: "cnci", Kind: cluster.KindCNCI, Subnet: blue.Subnet, Underlay: netip.MustParseAddr("192.0.2.200")})
		})

		const certificate = "certificate/shop.blue.example"
		want := routing.State{
			Settings: routing.Settings{
				Enabled:        true,
				TrustedProxies: prefixes("10.0.0.0/8"),
				Internal: prefixes("127.0.0.0/8", "169.254.112.0/20", "192.0.2.50/32", "192.0.2.97/32", "192.0.2.98/32", "192.0.2.99/32", "192.0.2.200/32",
					"203.0.113.0/28", "::1/128", "2001:db8::c/128"),
				Address:        netip.MustParseAddr("192.0.2.50"),
				Holds:          true,
				WebHost:        "cloud.blue.example",
				WebCertificate: "certificate/cloud.blue.example",
			},
			Sites: map[string]routing.Site{
				blue.Subnet: {
					Tenant: "blue", Address: netip.MustParsePrefix("172.16.0.253/24"), MaxRequests: 4096,
					Routes: []routing.Route{
						{Host: "shop.blue.example", Service: "shop", Port: 80, DefaultPort: true, Certificate: certificate},
						{Host: "shop.blue.example", Path: "/api", Service: "shop", Port: 9000, H2C: true, Allow: prefixes("10.8.0.0/16"), Certificate: certificate},
					},
					Backends: map[string][]routing.Backend{"shop": {{Instance: "shop-1", Name: "shop-1", Address: netip.MustParseAddr("172.16.0.2"), Port: 80}}},
				},
				green.Subnet: {
					Tenant: "green", MaxRequests: 7,
					Routes: []routing.Route{{Host: "green.example", Service: "old", Redirect: "www.green.example", Plain: true}},
				},
			},
			Certificates: map[string]routing.Certificate{
				certificate:                      {Chain: "chain of shop.blue.example", Key: "key"},
				"certificate/cloud.blue.example": {Chain: "chain of cloud.blue.example", Key: "key"},
			},
		}
		if diff := diffStates(want, w.node("a").state); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
		w.expect("decryptions", w.keys.opened.Load(), 2)
	})
}

func TestRouteWithoutAPortKeepsItsPath(t *testing.T) {
	inWorld(t, func(w *world) {
		const host = "shop.blue.example"
		s := w.shop()
		w.issue(host, "blue", time.Hour)
		w.update(setRoutes("shop", cluster.Route{Host: host, Port: 80}, cluster.Route{Host: host, Path: "/admin", Allow: []string{"10.8.0.0/16"}}))
		w.update(edit(state.Services.Table, "shop", func(s *cluster.Service) { s.Current.Spec.Ports = nil }))
		site := w.node("a").state.Sites[s.Subnet]
		if len(site.Routes) != 2 {
			t.Fatalf("the routes are %+v", site.Routes)
		}
		w.expect("clients of /admin", site.Routes[1].Allow, "[10.8.0.0/16]")
		w.expect("its certificate", site.Routes[1].Certificate, site.Routes[0].Certificate)
		w.expect("its backends", site.Backends[site.Routes[1].Service], "[]")
	})
}

func diffStates(want, got routing.State) string {
	want.Version = got.Version
	return cmp.Diff(want, got, cmpopts.EquateEmpty(), cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{}))
}

// served is the chain of node a's only route.
func (w *world) served() string {
	s := w.node("a").state
	for _, site := range s.Sites {
		return s.Certificates[site.Routes[0].Certificate].Chain
	}
	return "no route"
}

func TestChoiceOfOrderedCertificate(t *testing.T) {
	const host, wildcard = "shop.blue.example", "*.blue.example"
	type issued struct {
		name, tenant string
		life         time.Duration
	}
	for _, c := range []struct {
		name     string
		wildcard bool
		issued   []issued
		want     string
	}{
		{"none yet", false, nil, ""},
		{"its own", false, []issued{{host, "blue", time.Hour}, {wildcard, "blue", time.Hour}}, host},
		{"the wildcard", true, []issued{{host, "blue", time.Hour}, {wildcard, "blue", time.Hour}}, wildcard},
		{"switched to a wildcard", true, []issued{{host, "blue", time.Hour}}, host},
		{"switched back", false, []issued{{wildcard, "blue", time.Hour}}, wildcard},
		{"a valid one before an expired one", false, []issued{{host, "blue", -time.Hour}, {wildcard, "blue", time.Hour}}, wildcard},
		{"an expired one before none", false, []issued{{host, "blue", -time.Hour}}, host},
		{"no expired substitute", true, []issued{{host, "blue", -time.Hour}}, ""},
		{"none of a former owner", false, []issued{{host, "green", time.Hour}, {wildcard, "green", time.Hour}}, ""},
		{"no wildcard of a grandparent", false, []issued{{"*.example", "blue", time.Hour}}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.shop()
				for _, i := range c.issued {
					w.issue(i.name, i.tenant, i.life)
				}
				w.update(edit(state.Domains.Table, "blue.example", func(d *cluster.Domain) { d.Wildcard = c.wildcard }))
				if c.want != "" {
					c.want = "chain of " + c.want
				}
				w.expect("chain", w.served(), c.want)
			})
		})
	}
}

func selfSigned(t *testing.T, host string, life time.Duration) string {
	return validBetween(t, host, time.Time{}, time.Now().Add(life))
}

func validBetween(t *testing.T, host string, start, end time.Time) string {
	public, private, err := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{host}, NotBefore: start, NotAfter: end}
	leaf, err2 := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, err3 := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, errors.Join(err, err2, err3))
	return string(slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
}

func TestOwnCertificateSurvivesABadRotation(t *testing.T) {
	inWorld(t, func(w *world) {
		const host = "shop.blue.example"
		w.shop()
		w.update(setRoutes("shop", cluster.Route{Host: host, Certificate: "tls"}))
		first, second, expired := selfSigned(t, host, time.Hour), selfSigned(t, host, time.Minute), selfSigned(t, host, -time.Hour)
		steps := []struct{ what, value, want string }{
			{"garbage at first", "garbage", ""},
			{"an expired one at first", expired, expired},
			{"a good one", first, first},
			{"garbage", "garbage", first},
			{"another host's", selfSigned(t, "other.example", time.Hour), first},
			{"an expired one", expired, first},
			{"a good one with a shorter life", second, second},
		}
		for _, step := range steps {
			w.update(edit(state.Secrets.Table, "s", func(s *cluster.Secret) {
				*s = cluster.Secret{ID: "s", Name: "tls", Tenant: "blue", Version: s.Version + 1, Sealed: []byte(step.value)}
			}))
			w.grant("again.example", "green") // computes the routes again
			w.expect("after "+step.what, w.served(), step.want)
		}
		w.expect("decryptions", w.keys.opened.Load(), len(steps))
		w.update(func(tx store.Tx) error { return state.Secrets.Delete(tx, "s") })
		w.expect("certificates after its deletion", len(w.node("a").state.Certificates), 0)
	})
}

func TestCertificateIsServedUntilItsSuccessorExists(t *testing.T) {
	inWorld(t, func(w *world) {
		const host = "shop.blue.example"
		own := selfSigned(t, host, time.Hour)
		use := func(certificate string) {
			w.update(edit(state.Services.Table, "shop", func(s *cluster.Service) {
				old := *s
				s.Spec.Routes = []cluster.Route{{Host: host, Certificate: certificate}}
				route.Carry(old, s)
			}))
		}
		w.shop()
		w.update(func(tx store.Tx) error {
			return state.Secrets.Put(tx, cluster.Secret{ID: "s", Name: "tls", Tenant: "blue", Sealed: []byte(own)})
		})
		use("tls")
		use("")
		w.expect("before the order", w.served(), own)
		w.issue(host, "blue", time.Hour)
		w.expect("after it", w.served(), "chain of "+host)
		w.update(func(tx store.Tx) error { return state.Secrets.Delete(tx, "s") })
		use("missing")
		w.expect("without the new secret", w.served(), "chain of "+host)
	})
}

func TestProtectionsOpenOnlyWithWhatTheyNeed(t *testing.T) {
	inWorld(t, func(w *world) {
		shop := w.shop()
		w.addService("green", "auth", 1) // another tenant's
		w.update(setRoutes("shop", cluster.Route{Host: "shop.blue.example", Password: "users", ForwardAuth: &cluster.ForwardAuth{URL: "http://sso:9091/check"}}))
		site := func() routing.Site { return w.node("a").state.Sites[shop.Subnet] }
		closed := func(why string) {
			t.Helper()
			r := site().Routes[0]
			if !strings.Contains(r.Rules.Closed, why) || why == "" && r.Rules.Closed != "" || len(r.Allow) != 1 || r.Allow[0].IsValid() {
				t.Errorf("the route has %+v, and allows %v on older nodes; want it closed for %q", r.Rules, r.Allow, why)
			}
		}
		users := func(text string) {
			w.update(func(tx store.Tx) error {
				return state.Secrets.Put(tx, cluster.Secret{ID: "s", Name: "users", Tenant: "blue", Sealed: []byte(text)})
			})
		}
		closed("secret users does not exist")
		users("ann:plain")
		closed("line 1")
		users("ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=")
		w.update(edit(state.Services.Table, "auth", func(s *cluster.Service) { s.Name = "sso" }))
		closed("no service of this tenant")
		w.addService("blue", "sso", 1)
		closed("")
		w.expect("authorizers", fmt.Sprint(site().Authorizers[0].Port, len(site().Backends["sso"]), len(site().Passwords["users"])), "9091 1 1")
	})
}

func TestOwnCertificateWaitsUntilItIsValid(t *testing.T) {
	for _, life := range []time.Duration{time.Hour, 3 * time.Hour} { // shorter and longer than the current one's
		inWorld(t, func(w *world) {
			const host = "shop.blue.example"
			w.shop()
			w.update(setRoutes("shop", cluster.Route{Host: host, Certificate: "tls"}))
			current, next := selfSigned(t, host, 2*time.Hour), validBetween(t, host, time.Now().Add(time.Minute), time.Now().Add(life))
			for n, value := range []string{current, next} {
				w.update(edit(state.Secrets.Table, "s", func(s *cluster.Secret) {
					*s = cluster.Secret{ID: "s", Name: "tls", Tenant: "blue", Version: s.Version + 1, Sealed: []byte(value)}
				}))
				w.expect([]string{"at first", "before the next one is valid"}[n], w.served(), current)
			}
			time.Sleep(time.Minute + time.Second)
			w.expect("once it is valid", w.served(), next)
		})
	}
}

func TestChoiceOfBackends(t *testing.T) {
	type change = func(*cluster.Instance)
	ready := func(*cluster.Instance) {}
	unready := func(i *cluster.Instance) { i.Probe.Status = cluster.HealthFailing }
	lost := func(i *cluster.Instance) { state.Enter(i, cluster.Missing, "", time.Now()) }
	for _, c := range []struct {
		name    string
		count   int
		lenient bool
		changes [][]change // of shop-1 and shop-2
		want    string
	}{
		{"a failing probe", 2, false, [][]change{{unready}, {ready}}, "[shop-2]"},
		{"a command without a verdict", 2, false, [][]change{{func(i *cluster.Instance) { i.Spec.Health = &cluster.Health{Command: []string{"true"}} }}}, "[shop-2]"},
		{"retired", 2, false, [][]change{{func(i *cluster.Instance) { i.Retired = true }}}, "[shop-2]"},
		{"evacuated", 2, false, [][]change{{func(i *cluster.Instance) { state.Enter(i, cluster.Stopping, "", time.Now()) }}}, "[shop-2]"},
		{"missing", 2, false, [][]change{{lost}}, "[shop-1 shop-2]"},
		{"failing, and then missing", 2, false, [][]change{{unready, lost}}, "[shop-2]"},
		{"missing and replaced", 1, false, [][]change{{lost}, {unready}}, "[]"},
		{"a strict single", 1, false, [][]change{{unready}, {unready}}, "[]"},
		{"a lenient single", 1, true, [][]change{{unready}, {unready}}, "[shop-1]"},
		{"a lenient single with a ready successor", 1, true, [][]change{{unready}}, "[shop-2]"},
		{"lenient, but not single", 2, true, [][]change{{unready}, {unready}}, "[]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.shop()
				w.update(edit(state.Services.Table, "shop", func(s *cluster.Service) {
					s.Spec.Count, s.Current.Spec.Health = c.count, &cluster.Health{Port: 80, NoRestart: c.lenient}
				}))
				for n, changes := range c.changes {
					for _, change := range changes {
						w.update(edit(state.Instances.Table, []string{"shop-1", "shop-2"}[n], change))
					}
				}
				w.expect("backends", backendsOf(w.node("a").state), c.want)
				w.lead()
				w.expect("backends under a new leader", backendsOf(w.node("a").state), c.want)
			})
		})
	}
}
