package proxysync

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/network/ipam"
)

// The world checks marks and links whenever the leader commits or a node applies a state. This test
// adds the checks of owners and addresses, and compares the end with a new leader's result.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, func(w *world) {
				h := history{world: w, Rand: rand.New(rand.NewPCG(seed, 80))}
				w.enable("a", "b")
				for n, name := range services {
					w.addService([]string{"blue", "green"}[n%2], name, 2, h.routes()...)
				}
				for range 150 {
					h.step()
					if h.IntN(3) > 0 { // otherwise the next step races with the leader
						w.pass(pick(h, 0, 0, time.Second/2, 3*time.Second, 20*time.Second))
						h.checkOwners()
					}
					h.checkAddresses()
				}
				h.finish()
			})
		})
	}
}

var (
	services = []string{"one", "two", "three", "four"}
	domains  = []string{"blue.example", "green.example", "x.blue.example"}
)

type history struct {
	*world
	*rand.Rand
	created int
}

func pick[T any](h history, choices ...T) T { return choices[h.IntN(len(choices))] }

func (h history) routes() (routes []cluster.Route) {
	for _, domain := range domains {
		if h.IntN(2) == 0 {
			routes = append(routes, cluster.Route{Host: "www." + domain, Path: pick(h, "", "/v1")})
		}
	}
	return routes
}

func (h *history) step() {
	node, service := pick(*h, "a", "b", "c"), pick(*h, services...)
	switch n := h.IntN(20); {
	case n < 7:
		h.changeInstance(service)
	case n < 9:
		h.created++
		h.commit(addInstance(service, fmt.Sprint("new-", h.created)))
	case n < 12:
		h.commit(setRoutes(service, h.routes()...))
	case n < 14:
		name := pick(*h, domains...)
		d := cluster.Domain{ID: name, Name: name, Tenant: pick(*h, "blue", "green"), Pending: h.IntN(4) == 0}
		h.commit(func(tx store.Tx) error { return state.Domains.Put(tx, d) })
	case n < 15:
		nodes, address := pick(*h, nil, []string{"a"}, []string{"b", "c"}, []string{"c", "a", "b"}), pick(*h, netip.Addr{}, netip.MustParseAddr("192.0.2.50"))
		h.commit(edit(state.Ingress, state.IngressKey, func(i *cluster.Ingress) { i.Nodes, i.Address = nodes, address }))
	case n < 18:
		h.set(node, func(n *fakeNode) {
			n.down, n.hung = h.IntN(5) == 0, h.IntN(8) == 0
			n.lag, n.work = pick(*h, 0, 0, time.Second), pick(*h, 0, 4*time.Second)
		})
	case n < 19:
		h.broken.Store(h.IntN(3) == 0)
	default:
		h.lead()
	}
}

func (h history) changeInstance(service string) {
	all := slices.Collect(state.Instances.By(h.db.Latest(), state.ByService, service))
	if len(all) == 0 {
		return
	}
	id, n := pick(h, all...).ID, h.IntN(7)
	if n == 0 {
		h.commit(removeInstance(id))
		return
	}
	h.commit(edit(state.Instances.Table, id, func(i *cluster.Instance) {
		switch n {
		case 1:
			i.Desired = cluster.WantStopped
		case 2:
			i.Probe.Status = cluster.HealthFailing
		case 3:
			state.Enter(i, cluster.Missing, "", time.Now())
		default:
			i.Desired, i.State, i.Probe.Status = cluster.WantActive, cluster.Active, cluster.HealthPassing
		}
	}))
}

// checkOwners checks the nodes that have applied everything that they were sent.
func (h history) checkOwners() {
	view := h.db.Latest()
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, n := range h.nodes {
		if !n.connected() || n.lag > 0 || n.lagging {
			continue
		}
		for subnet, site := range n.state.Sites {
			for _, r := range site.Routes {
				var owner cluster.Domain
				for d := range state.Domains.All(view) {
					if !d.Pending && strings.HasSuffix(r.Host, "."+d.Name) && len(d.Name) > len(owner.Name) {
						owner = d
					}
				}
				if s, _ := state.Services.Get(view, r.Service); owner.Tenant != site.Tenant || s.Tenant != site.Tenant || s.Subnet != subnet {
					h.t.Fatalf("node %s sends %s of %q to service %s of %s", id, r.Host, owner.Tenant, r.Service, site.Tenant)
				}
			}
		}
	}
}

// checkAddresses checks that each allocated address has exactly one user.
func (h history) checkAddresses() {
	view := h.db.Latest()
	for subnet := range state.Subnets.All(view) {
		var used []netip.Addr
		for s := range state.ServicesUsing(view, subnet.ID) {
			used = append(used, s.Address)
			for i := range state.Instances.By(view, state.ByService, s.ID) {
				used = append(used, i.Addresses...)
			}
		}
		for _, link := range subnet.Links {
			used = append(used, link.Address)
		}
		left, err := subnet.Allocated, error(nil)
		for _, address := range used {
			host, _ := cluster.HostNumber(subnet.Prefix, address)
			if left, err = ipam.Release(left, cluster.AddressRange{First: host, Last: host}); err != nil {
				h.t.Fatalf("%s is shared or not allocated; the links are %v", address, subnet.Links)
			}
		}
		if len(left) > 0 {
			h.t.Fatalf("%v have leaked", left)
		}
	}
}

func (h history) finish() {
	h.broken.Store(false)
	for id := range h.nodes {
		h.set(id, func(n *fakeNode) { n.down, n.hung, n.lag, n.work = false, false, 0, 0 })
	}
	h.enable("a", "c")
	h.pass(time.Minute)
	settled := h.node("a").state
	h.expect("marked", h.marked(), backendsOf(settled))
	h.expect("links", len(h.links()), 2*len(settled.Sites))
	if s := route.Settings(h.db.Latest()); s.Address.IsValid() != slices.Contains(s.Nodes, s.Holder) {
		h.t.Errorf("the settings are %+v", s)
	}
	h.lead()
	if diff := diffStates(h.node("a").state, settled); diff != "" {
		h.t.Errorf("(-new leader +old leader):\n%s", diff)
	}
	h.enable()

	h.checkAddresses()
	h.expectIdle()
}
