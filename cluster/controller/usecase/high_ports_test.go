package usecase

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
)

// Named and automatic ports share the numbers from 16000 on, and whoever has one first keeps it.
func TestHighPorts(t *testing.T) {
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprint("shared=", shared), func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.sharedPorts = shared
				w.restart()
				w.publish("server", cluster.PortSpec{Port: 80})
				w.createOf("server", "old", 1)
				w.untilState(cluster.Active, 1)
				had := int(w.published("old")[0].At.Port())

				around := cluster.PortSpec{Port: 1, Last: 3, Published: had - 1}
				_, err := w.addService(w.tenant.ID, "rival", 0, around)
				if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), fmt.Sprint("port ", had, "/tcp")) || !strings.Contains(err.Error(), "instance old") {
					t.Errorf("naming a chosen port: %v", err)
				}
				_, err = w.addService(w.addTenant("blue").ID, "rival", 0, around)
				if (err != nil) != shared || shared && strings.Contains(err.Error(), "old") {
					t.Errorf("naming it in another tenant: %v", err)
				}

				// These take all the numbers that the next instance would get, in both modes.
				for first := cluster.FirstChosenPort; first < cluster.FirstChosenPort+2100; first += 256 {
					ports := []cluster.PortSpec{{Port: first, Last: first + 255}}
					if first <= had && had < first+256 {
						ports = []cluster.PortSpec{{Port: first, Last: had - 1}, {Port: had + 1, Last: first + 255}}
						ports = slices.DeleteFunc(ports, func(p cluster.PortSpec) bool { return p.Last < p.Port })
					}
					_, err := w.addService(w.tenant.ID, fmt.Sprint("range", first), 0, ports...)
					require.NoError(t, err)
				}
				_, err = w.addService(w.tenant.ID, "vpn", 0, cluster.PortSpec{Port: 1, Published: had, Protocol: cluster.UDP}, cluster.PortSpec{Port: 1, Published: 65535})
				require.NoError(t, err)
				w.createOf("server", "new", 2)
				w.untilState(cluster.Active, 3)
				one, two := w.published("new-1")[0].At.Port(), w.published("new-2")[0].At.Port()
				if min(one, two) < cluster.FirstChosenPort+9*256 || one == two || int(w.published("old")[0].At.Port()) != had {
					t.Errorf("the new instances have %d and %d, and the old one %v", one, two, w.published("old"))
				}
			})
		})
	}
}

func TestServiceNamesThePortThatWasChosenForIt(t *testing.T) {
	inWorld(t, func(w *world) {
		s, err := w.addService(w.tenant.ID, "app", 1, cluster.PortSpec{Port: 80}, cluster.PortSpec{Port: 81})
		require.NoError(t, err)
		w.untilState(cluster.Active, 1)
		pinned := w.published("app-1")[0].At.Port()
		s.Current.Spec.Ports = slices.Clone(s.Current.Spec.Ports)
		s.Current.Spec.Ports[0].Published = int(pinned)
		require.NoError(t, w.c.update(w.ctx, func(tx store.Tx) error {
			i := w.instance("app-1")
			i.Spec = s.Current.Spec
			return errors.Join(state.ClaimServicePorts(tx, s, false), state.Services.Update(tx, s), w.c.site.ReviseMember(tx, i))
		}))
		if got := w.published("app-1"); len(got) != 1 || got[0].At.Port() == pinned {
			t.Errorf("the service names %d, and its instance has %v", pinned, got)
		}
	})
}

// With shared egress, a port is open on all addresses of its machine, and not only on the VPN's.
func TestPortsNameTheirPublicAddress(t *testing.T) {
	inWorld(t, func(w *world) {
		vpn, public := netip.MustParseAddr("100.64.0.2"), netip.MustParseAddr("192.88.99.2")
		require.NoError(t, w.c.update(w.ctx, func(tx store.Tx) error {
			return state.Nodes.Put(tx, cluster.Node{ID: "rented", Addresses: []netip.Addr{vpn, netip.MustParseAddr("172.17.0.1"), public}})
		}))
		for _, c := range []struct {
			shared bool
			at     netip.Addr
			want   string
		}{{true, vpn, public.String()}, {true, public, ""}, {false, vpn, ""}} {
			w.sharedPorts = c.shared
			w.restart()
			if got := w.c.publishedAt(w.c.View(), "rented", c.at, payload.EndpointPort{}).PublicHost; got != c.want {
				t.Errorf("%+v: got %q", c, got)
			}
		}
	})
}
