package acme

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	lookupDeadline   = 10 * time.Second
	lookupsPerTenant = 8 // at once
)

// lookup is what the leader knows of a host's address records. A new leader asks again.
type lookup struct {
	resolves  bool
	missing   bool         // NXDOMAIN or NODATA, rather than a failed lookup
	private   bool         // it has addresses, and none is public
	points    bool         // one of them is the ingress's
	addresses []netip.Addr // the last ones that were found

	since   time.Time // of the first lookup
	arrived time.Time // when it was seen to begin pointing to the ingress
	moved   time.Time // when all its addresses were seen to change, as they do for an ingress behind NAT
	next    time.Time
}

// lookUp resolves hosts of one tenant. It never connects to them: behind NAT, the controller may be
// unable to reach an address that the CA can.
func (m *manager) lookUp(ctx context.Context, hosts []string, ingress []netip.Addr) error {
	var group errgroup.Group
	group.SetLimit(lookupsPerTenant)
	for _, host := range hosts {
		group.Go(func() error {
			limited, cancel := context.WithTimeout(ctx, m.scaled(lookupDeadline))
			defer cancel()
			addresses, err := m.Resolver.LookupNetIP(limited, "ip", host+".") // the dot disables search domains
			m.mu.Lock()
			defer m.mu.Unlock()
			if ctx.Err() == nil {
				m.lookups[host] = m.lookups[host].after(addresses, err, ingress, time.Now())
			}
			return nil
		})
	}
	return group.Wait()
}

// after returns the state that follows an answer.
func (l lookup) after(addresses []netip.Addr, err error, ingress []netip.Addr, now time.Time) lookup {
	dnsError, _ := errors.AsType[*net.DNSError](err)
	next := lookup{resolves: len(addresses) > 0, addresses: l.addresses, since: l.since, arrived: l.arrived, moved: l.moved}
	next.missing = !next.resolves && (err == nil || dnsError != nil && dnsError.IsNotFound)
	next.private = next.resolves && !slices.ContainsFunc(addresses, isPublic)
	next.points = slices.ContainsFunc(addresses, func(a netip.Addr) bool { return slices.Contains(ingress, a.Unmap()) })
	if l.since.IsZero() {
		next.since = now
	} else if next.points && !l.points {
		next.arrived = now
	}
	if next.resolves {
		if len(l.addresses) > 0 && !slices.ContainsFunc(addresses, func(a netip.Addr) bool { return slices.Contains(l.addresses, a) }) {
			next.moved = now
		}
		next.addresses = addresses[:min(len(addresses), 32)]
	}
	interval := time.Minute
	if age := now.Sub(next.since); !next.resolves && age < time.Minute {
		interval = 3 * time.Second
	} else if !next.resolves && age < 10*time.Minute || next.elsewhere() && age < week {
		interval = 15 * time.Second
	}
	next.next = now.Truncate(interval).Add(interval) // hosts become due together, and share a round
	return next
}

// elsewhere reports whether the host leads to another server, or to a router or CDN in front of the
// ingress. Only an order can tell which.
func (l lookup) elsewhere() bool { return l.resolves && !l.points }

func isPublic(a netip.Addr) bool {
	shared := netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64}), 10) // RFC 6598, used by many VPNs
	return a.IsGlobalUnicast() && !a.IsPrivate() && !shared.Contains(a.Unmap())
}
