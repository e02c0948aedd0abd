package payload

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/internal/sorting"
)

// SubnetPaths says how frames reach a subnet's gateway and instances. All nodes with the subnet get
// the same content, including their own instances. Each state has a version that no other
// controller uses, so equal versions mean equal paths. A node with the previous version only gets
// the changes; any other node asks for everything with RequestPaths.
type SubnetPaths struct {
	ID      string       `cbor:"1,keyasint"`
	Tenant  string       `cbor:"2,keyasint"`
	Key     uint32       `cbor:"3,keyasint"`
	Prefix  netip.Prefix `cbor:"4,keyasint"`
	Gateway netip.Addr   `cbor:"5,keyasint"`
	Domain  string       `cbor:"8,keyasint"` // DNS domain of the tenant's instances
	// The instances and the gateway, in the order of their MACs: all, or only those that came or
	// moved after Since.
	Neighbours Neighbours `cbor:"11,keyasint"`
	Version    uint64     `cbor:"12,keyasint,omitempty"`
	// the version to which the changes apply; 0: the neighbours are complete
	Since uint64 `cbor:"13,keyasint,omitempty"`
	// MACs of the neighbours that left after Since
	Gone     []string     `cbor:"14,keyasint,omitempty"`
	Prefix6  netip.Prefix `cbor:"15,keyasint,omitzero"`
	Gateway6 netip.Addr   `cbor:"16,keyasint,omitempty"`

	// Secured says that this version has a policy. It reveals that an older launcher, which skips
	// policies, has saved the paths without it.
	Secured bool `cbor:"121,keyasint,omitempty" json:",omitempty"`
	// Policy is the security groups. Changes omit it unless more than members has changed.
	Policy *Policy `cbor:"122,keyasint,omitempty" json:",omitempty"`
	// without Policy: how the groups' members changed after Since
	Members []MemberChange `cbor:"123,keyasint,omitempty" json:",omitempty"`
}

// RequestPaths asks for the complete paths of subnets of which the node missed something (agent,
// netagent → controller). Configure answers it, and the controller repeats starts that were dropped
// because the paths were missing.
type RequestPaths struct {
	Subnets []string `cbor:"1,keyasint"`
}

// Head is everything but the neighbours and the policy. It is enough for a receiver that has this
// version already.
func (p SubnetPaths) Head() SubnetPaths {
	p.Since, p.Neighbours, p.Gone = p.Version, nil, nil
	p.Policy, p.Members = nil, nil
	return p
}

// NewsTo is what a node with an earlier state has to get: the changes, or everything if that is
// shorter.
func (p SubnetPaths) NewsTo(earlier SubnetPaths) SubnetPaths {
	news := p.Head()
	news.Since = earlier.Version
	old := earlier.Neighbours
	for _, neighbour := range p.Neighbours {
		for ; len(old) > 0 && old[0].MAC < neighbour.MAC; old = old[1:] {
			news.Gone = append(news.Gone, old[0].MAC)
		}
		if len(old) == 0 || old[0] != neighbour {
			news.Neighbours = append(news.Neighbours, neighbour)
		}
		if len(old) > 0 && old[0].MAC == neighbour.MAC {
			old = old[1:]
		}
	}
	for _, neighbour := range old {
		news.Gone = append(news.Gone, neighbour.MAC)
	}
	if len(news.Neighbours)+len(news.Gone) >= max(1, len(p.Neighbours)) {
		return p
	}
	if p.Policy.sameRules(earlier.Policy) {
		news.Members = p.Policy.changesSince(earlier.Policy)
	} else {
		news.Policy = p.Policy
	}
	return news
}

// Follow applies changes to p. It returns false if they belong to another version, so that the node
// has to ask for everything.
func (p SubnetPaths) Follow(news SubnetPaths) (SubnetPaths, bool) {
	switch {
	case news.Since == 0:
		return news, true
	case p.Version == news.Version:
		return p, p.Policy != nil || !news.Secured
	case p.Version != news.Since, news.Secured && news.Policy == nil && p.Policy == nil:
		return p, false
	}
	if news.Secured && news.Policy == nil {
		news.Policy = p.Policy.with(news.Members)
	}
	// Of equal MACs the first stays, which is the new one.
	all := slices.Concat(news.Neighbours, p.Neighbours)
	sorting.SortStable(all, func(a, b Neighbour) int { return cmp.Compare(a.MAC, b.MAC) })
	all = slices.CompactFunc(all, func(a, b Neighbour) bool { return a.MAC == b.MAC })
	gone := slices.Sorted(slices.Values(news.Gone))
	news.Since, news.Gone, news.Members = 0, nil, nil
	news.Neighbours = slices.DeleteFunc(all, func(n Neighbour) bool {
		_, found := slices.BinarySearch(gone, n.MAC)
		return found
	})
	return news, true
}

// Same says whether both are the same state, whatever their versions.
func (p SubnetPaths) Same(o SubnetPaths) bool {
	return p.ID == o.ID && p.Tenant == o.Tenant && p.Key == o.Key && p.Prefix == o.Prefix && p.Gateway == o.Gateway &&
		p.Prefix6 == o.Prefix6 && p.Gateway6 == o.Gateway6 &&
		p.Domain == o.Domain && slices.Equal(p.Neighbours, o.Neighbours) && p.Policy.Equal(o.Policy)
}
