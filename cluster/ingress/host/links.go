package host

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// links keeps one link into each subnet that has a site.
type links struct {
	config  Config
	connect connectFunc

	version uint64                 // of the state from which open was computed
	open    map[opening]retirement // the zero value is in use
	applied []network.IngressLink
	working map[string]bool      // by name
	missing map[string]time.Time // since when, by subnet
	reason  error                // why links are missing; nil if they only wait for their subnet's paths
	retry   bool                 // connect must be called again
	pause   time.Duration        // between attempts
	next    time.Time            // of the next attempt or check

	unpublished map[string]string // as in routing.Status
}

// opening is a port that a link may connect to. Port zero stands for the link itself.
type opening struct {
	subnet  string
	address netip.Addr
	port    uint16
}

// retirement records when, and in which version, an opening was removed and began to drain.
type retirement struct {
	at      time.Time
	version uint64
}

const (
	linger     = 5 * time.Second  // the longest drain of a retired link, whose address is released
	linkGrace  = 2 * time.Second  // before a missing link is a problem
	fabricWait = time.Second      // how long a slow fabric may hold up other tenants' changes
	checkEvery = 10 * time.Second // of links that work
	removeWait = 30 * time.Second
)

// wanted returns the links of a state, plus the retired ones that are still draining. Those retired
// in version drained or earlier have no open requests.
func (l *links) wanted(state routing.State, drained uint64) []network.IngressLink {
	if state.Version != l.version {
		open := openingsOf(state)
		for o, retired := range l.open {
			if _, stays := open[o]; !stays {
				open[o] = cmp.Or(retired, retirement{time.Now(), state.Version})
			}
		}
		l.version, l.open = state.Version, open
	}
	maps.DeleteFunc(l.open, func(o opening, r retirement) bool {
		longest := l.config.scaled(linger)
		if o.port != 0 && state.Sites[o.subnet].Address.Addr() == o.address {
			longest = time.Duration(cluster.MaxStopGrace) // an instance on its old port drains for that long
		}
		return r.version != 0 && (r.version <= drained || time.Since(r.at) > longest)
	})
	var all []network.IngressLink
	for _, o := range sorting.Sorted(maps.Keys(l.open), compareOpenings) {
		if o.port == 0 {
			link := network.IngressLink{Subnet: o.subnet, Address: o.address}
			if site := state.Sites[o.subnet]; site.Address.Addr() == o.address {
				link.Published, link.Prefix = site.Ports, site.Address.Masked()
			}
			all = append(all, link)
		} else if last := len(all) - 1; last >= 0 && all[last].Subnet == o.subnet && all[last].Address == o.address {
			all[last].Ports = append(all[last].Ports, o.port)
		}
	}
	return all
}

func compareOpenings(a, b opening) int {
	return cmp.Or(cmp.Compare(a.subnet, b.subnet), a.address.Compare(b.address), cmp.Compare(a.port, b.port))
}

func openingsOf(state routing.State) map[opening]retirement {
	open := map[opening]retirement{}
	for subnet, site := range state.Sites {
		if !site.Address.Addr().Is4() {
			continue
		}
		add := func(port uint16) { open[opening{subnet, site.Address.Addr(), port}] = retirement{} }
		add(0)
		for _, route := range slices.Concat(site.Routes, site.Authorizers) {
			if route.Redirect != "" {
				continue
			}
			add(route.Port)
			for _, backend := range site.Backends[route.Service] {
				add(route.TargetOf(backend).Port)
			}
		}
	}
	return open
}

func portsOf(links []network.IngressLink) (ports []network.Port) {
	for _, link := range links {
		ports = append(ports, link.Port())
		if len(link.Published) > 0 {
			ports = append(ports, link.ForwarderPort())
		}
	}
	return ports
}

// converge reconciles the links with the state, if they differ or a retry or check is due. It
// returns a problem for each subnet whose link has been missing for linkGrace. settled is false
// while a missing link is still within that grace period.
func (l *links) converge(ctx context.Context, state routing.State, drained uint64) (problems map[string]string, settled bool) {
	wanted := l.wanted(state, drained)
	if !reflect.DeepEqual(wanted, l.applied) {
		l.pause, l.next = 0, time.Time{}
	}
	if !time.Now().Before(l.next) {
		l.apply(ctx, wanted)
	}
	settled = true
	for subnet, since := range l.missing {
		if _, stays := state.Sites[subnet]; !stays {
			continue
		}
		if time.Since(since) < l.config.scaled(linkGrace) {
			settled = false
			continue
		}
		if problems == nil {
			problems = map[string]string{}
		}
		problems[subnet] = "the node has no link into the subnet yet; it makes one when the subnet's CNCI is running (see `ciao list cncis`)"
		if l.reason != nil {
			problems[subnet] = fmt.Sprintf("the node cannot make its link into the subnet: %v; it keeps trying, and its launcher's log has details", l.reason)
		}
	}
	return problems, settled
}

func (l *links) apply(ctx context.Context, wanted []network.IngressLink) {
	var failure error
	if ports := portsOf(wanted); l.retry || l.working == nil || !reflect.DeepEqual(ports, portsOf(l.applied)) {
		limit := l.config.patient(fabricWait)
		limited, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("its network was not ready after %s", limit))
		failure = l.connect(limited, true, ports)
		cancel()
	}
	absent, err := l.config.Network.Connect(wanted)
	working, missing := map[string]bool{}, map[string]time.Time{}
	for _, link := range wanted {
		// After a failure, a new link may exist without being in its bridge.
		if err == nil && !slices.Contains(absent, link.Subnet) && (failure == nil || l.working[link.Name()]) {
			working[link.Name()] = true
		} else {
			missing[link.Subnet] = cmp.Or(l.missing[link.Subnet], time.Now())
		}
	}
	l.applied, l.working, l.missing, l.reason = wanted, working, missing, cmp.Or(failure, err)
	l.unpublished = l.config.Forwarders.Apply(ctx, wanted)
	l.retry = l.reason != nil || len(missing) > 0
	if l.retry {
		l.pause = min(max(2*l.pause, quickTick/2), l.config.scaled(tick))
		l.next = time.Now().Add(l.pause)
	} else if len(l.unpublished) > 0 { // a CNCI may be about to release the port
		l.pause = min(max(2*l.pause, quickTick), l.config.scaled(checkEvery))
		l.next = time.Now().Add(l.pause)
	} else {
		l.pause, l.next = 0, time.Now().Add(l.config.scaled(checkEvery))
	}
}

// disconnect takes all links out of the fabric.
func (l *links) disconnect(ctx context.Context) error {
	*l = links{config: l.config, connect: l.connect}
	ctx, cancel := context.WithTimeout(ctx, l.config.patient(removeWait))
	defer cancel()
	l.config.Forwarders.Apply(ctx, nil)
	return l.connect(ctx, false, nil)
}
