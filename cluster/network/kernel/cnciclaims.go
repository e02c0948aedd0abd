package kernel

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster/network"
)

// claims is the result of claiming external addresses.
type claims struct {
	mappings []network.Mapping // of the addresses that we have
	fresh    []netip.Addr      // of these, the ones that the link does not have yet
	refused  []network.Unclaimed
}

// claim claims the external addresses that nobody else on the underlay has. One that the link
// already has is ours.
func (c *CNCI) claim(ctx context.Context, wanted []network.Mapping) (result claims, err error) {
	have, err := c.opened.underlay.externals()
	if err != nil {
		return result, err
	}
	for _, m := range wanted {
		if !have[m.External] {
			result.fresh = append(result.fresh, m.External)
		}
	}
	taken, err := c.opened.underlay.claim(ctx, result.fresh)
	if err != nil {
		return result, err
	}
	for _, m := range wanted {
		if owner, ok := taken[m.External]; ok {
			result.refused = append(result.refused, network.Unclaimed{External: m.External,
				Problem: fmt.Sprintf("it is in use on the underlay, by a machine with the MAC address %s", owner)})
			continue
		}
		result.mappings = append(result.mappings, m)
	}
	result.fresh = slices.DeleteFunc(result.fresh, func(a netip.Addr) bool { return taken[a] != nil })
	return result, nil
}

// announceAll announces new addresses once and leaves further announcements to announceMore. It
// drops those of external addresses that are gone.
func (c *CNCI) announceAll(claimed claims, gateway netip.Addr) {
	maps.DeleteFunc(c.opened.announce, func(address netip.Addr, _ int) bool {
		return address != gateway && !slices.ContainsFunc(claimed.mappings, func(m network.Mapping) bool { return m.External == address })
	})
	for _, address := range claimed.fresh {
		c.opened.announce[address] = announcements
	}
	if len(claimed.fresh) > 0 || c.opened.announce[gateway] == announcements {
		c.announceMore()
	}
}

// announceMore sends the next announcement of each new address.
func (c *CNCI) announceMore() {
	for address, left := range c.opened.announce {
		link := network.Underlay
		if c.last != nil && address == c.last.Subnet.Gateway {
			link = network.SubnetLink
		}
		if err := announce(c.opened.namespace, link, address); err != nil {
			c.config.Log.Warn("cannot announce an address; neighbours have to ask for it", "address", address, "err", err)
		}
		if c.opened.announce[address] = left - 1; left <= 1 {
			delete(c.opened.announce, address)
		}
	}
}
