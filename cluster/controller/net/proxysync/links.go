package proxysync

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/network/ipam"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// links is what the leader remembers about the links of subnets.
type links struct {
	subnets  map[string]bool   // that may have links
	full     map[string]bool   // subnets without an address for a link that they need
	unwanted map[linkID]uint64 // → first version without it
}

type linkID struct{ subnet, node string }

// linkOf returns the address of a node's link in a subnet, which may be nil.
func linkOf(subnet *cluster.Subnet, node string) (netip.Addr, bool) {
	if subnet != nil {
		for _, link := range subnet.Links {
			if link.Node == node {
				return link.Address, true
			}
		}
	}
	return netip.Addr{}, false
}

// withLinks adds a link for each of the nodes that lacks one, in order, and at most room in all.
// Like virtual addresses, their addresses are allocated from the top of the subnet.
func withLinks(subnet cluster.Subnet, nodes []string, room int) cluster.Subnet {
	subnet.Links = slices.Clone(subnet.Links)
	for _, node := range nodes {
		if _, linked := linkOf(&subnet, node); linked || room == 0 {
			continue
		}
		if host, after, ok := ipam.AllocateLast(subnet.Prefix, subnet.Allocated); ok {
			subnet.Allocated, room = after, room-1
			subnet.Links = append(subnet.Links, cluster.IngressLink{Node: node, Address: cluster.HostAddress(subnet.Prefix, host)})
		}
	}
	sorting.Sort(subnet.Links, func(a, b cluster.IngressLink) int { return cmp.Compare(a.Node, b.Node) })
	return subnet
}

// withoutLinks removes the links of nodes, and releases their addresses.
func withoutLinks(subnet cluster.Subnet, nodes []string) (_ cluster.Subnet, err error) {
	var kept []cluster.IngressLink
	for _, link := range subnet.Links {
		if !slices.Contains(nodes, link.Node) {
			kept = append(kept, link)
			continue
		}
		host, _ := cluster.HostNumber(subnet.Prefix, link.Address)
		if subnet.Allocated, err = ipam.Release(subnet.Allocated, cluster.AddressRange{First: host, Last: host}); err != nil {
			return subnet, fmt.Errorf("release the link %s of subnet %s: %w", link.Address, subnet.ID, err)
		}
	}
	subnet.Links = kept
	return subnet, nil
}

// addLinks gives each serving node a link into each subnet with routed instances, as far as
// addresses allow. Missing nodes come last.
func (l *leader) addLinks(ctx context.Context) error {
	view, nodes := l.env.Store.Latest(), slices.Clone(l.model.serving)
	sorting.SortStable(nodes, func(a, b string) int { return falseFirst(l.peers[a].missing.Load(), l.peers[b].missing.Load()) })
	lacking := func(subnet *cluster.Subnet) bool {
		return subnet != nil && slices.ContainsFunc(nodes, func(node string) bool { _, linked := linkOf(subnet, node); return !linked })
	}
	var ids []string
	for id := range l.model.routes.linked {
		if lacking(state.Subnets.Peek(view, id)) {
			ids, l.links.subnets[id] = append(ids, id), true
		}
	}
	committed, err := l.inBatches(ctx, ids, func(tx store.Tx, id string) (int64, error) {
		subnet, gone := state.Subnets.Get(tx, id)
		// Reading the usage protects the transaction from a service that is scaled up meanwhile.
		if gone != nil || !state.Usages.Has(tx, subnet.Tenant) {
			return 0, nil
		}
		linked := withLinks(subnet, nodes, state.AddressesForLinks(tx, subnet))
		if len(linked.Links) == len(subnet.Links) {
			return 0, nil
		}
		return state.Subnets.Size(tx, id), state.Subnets.Put(tx, linked)
	})
	view, l.links.full = l.env.Store.Latest(), map[string]bool{}
	for _, id := range ids[:committed] {
		if lacking(state.Subnets.Peek(view, id)) {
			l.links.full[id] = true
		}
	}
	return err
}

// releaseLinks removes the links that their nodes no longer use.
func (l *leader) releaseLinks(ctx context.Context, reports map[string]report, now time.Time) error {
	view, unwanted, unused := l.env.Store.Latest(), map[linkID]uint64{}, map[string][]string{}
	for id := range l.links.subnets {
		subnet := state.Subnets.Peek(view, id)
		if subnet == nil || len(subnet.Links) == 0 {
			delete(l.links.subnets, id)
			continue
		}
		for _, link := range subnet.Links {
			if l.model.routes.linked[id] && slices.Contains(l.model.serving, link.Node) {
				continue
			}
			key := linkID{id, link.Node}
			unwanted[key] = cmp.Or(l.links.unwanted[key], l.version)
			if r, exists := reports[link.Node]; !exists || r.dropped(unwanted[key], now.Add(-l.timing.abandon)) {
				unused[id] = append(unused[id], link.Node)
			}
		}
	}
	l.links.unwanted = unwanted
	_, err := l.inBatches(ctx, slices.Collect(maps.Keys(unused)), func(tx store.Tx, id string) (int64, error) {
		subnet, gone := state.Subnets.Get(tx, id)
		if gone != nil {
			return 0, nil
		}
		subnet, err := withoutLinks(subnet, unused[id])
		if err != nil {
			return 0, err
		}
		return state.Subnets.Size(tx, id), state.Subnets.Put(tx, subnet)
	})
	return err
}

func subnetFull(subnet *cluster.Subnet) string {
	return fmt.Sprintf("subnet %s has no free address for the ingress; delete an instance in it, or lower the count of a service", subnet.Prefix)
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
