package payload

import (
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
)

// Policy is a compact form of securitygroup.Policy. A subnet without members of groups has none:
// its methods accept nil. Copies of paths share it, so it is never modified.
type Policy struct {
	Groups  []SecurityGroup `cbor:"1,keyasint,omitempty"` // sorted by name
	Ingress []netip.Addr    `cbor:"2,keyasint,omitempty"`
}

// SecurityGroup is a group with its members in one subnet.
type SecurityGroup struct {
	Name     string    `cbor:"1,keyasint"`
	Members  Addresses `cbor:"2,keyasint"`
	Inbound  Direction `cbor:"3,keyasint"`
	Outbound Direction `cbor:"4,keyasint"`
}

// Direction is a group's inbound or outbound rules.
type Direction struct {
	Restricted bool   `cbor:"1,keyasint,omitempty"`
	Allow      []Rule `cbor:"2,keyasint,omitempty"`
}

// Rule allows connections with one peer: Group, Prefix or Peer.
type Rule struct {
	Group    int              `cbor:"1,keyasint,omitempty"` // position in Policy.Groups, from 1
	Prefix   netip.Prefix     `cbor:"2,keyasint,omitzero"`
	Peer     string           `cbor:"3,keyasint,omitempty"` // subnet, outside or any
	Protocol cluster.Protocol `cbor:"4,keyasint,omitempty"`
	First    uint16           `cbor:"5,keyasint,omitempty"` // port
	Last     uint16           `cbor:"6,keyasint,omitempty"`
}

// MemberChange lists the instances that joined and left a group.
type MemberChange struct {
	Group  string    `cbor:"1,keyasint"`
	Joined Addresses `cbor:"2,keyasint"`
	Left   Addresses `cbor:"3,keyasint"`
}

// PackPolicy returns nil for a policy without groups. It omits the rules whose peer is a group
// without members, because they match nothing.
func PackPolicy(policy securitygroup.Policy) *Policy {
	if len(policy.Groups) == 0 {
		return nil
	}
	positions := map[string]int{}
	for n, g := range policy.Groups {
		positions[g.Name] = n + 1
	}
	packed := &Policy{Ingress: policy.Ingress}
	for _, g := range policy.Groups {
		packed.Groups = append(packed.Groups, SecurityGroup{g.Name, g.Members, packRules(g.Inbound, positions), packRules(g.Outbound, positions)})
	}
	return packed
}

func packRules(rules cluster.Rules, positions map[string]int) Direction {
	d := Direction{Restricted: !rules.IsZero()}
	for _, rule := range rules.Allow {
		packed := Rule{Protocol: rule.Protocol, First: rule.Port.First, Last: rule.Port.Last}
		if name, isGroup := rule.Group(); isGroup {
			if packed.Group = positions[name]; packed.Group == 0 {
				continue
			}
		} else if prefix, isPrefix := rule.Prefix(); isPrefix {
			packed.Prefix = prefix
		} else {
			packed.Peer = rule.Peer()
		}
		d.Allow = append(d.Allow, packed)
	}
	return d
}

// Unpack returns a policy that allows the same connections as the packed one.
func (p *Policy) Unpack() (policy securitygroup.Policy) {
	if p == nil {
		return policy
	}
	policy.Ingress = p.Ingress
	for _, g := range p.Groups {
		policy.Groups = append(policy.Groups, securitygroup.Group{
			Name:     g.Name,
			Members:  g.Members,
			Inbound:  p.unpackRules(g.Inbound, func(peer string) cluster.Rule { return cluster.Rule{From: peer} }),
			Outbound: p.unpackRules(g.Outbound, func(peer string) cluster.Rule { return cluster.Rule{To: peer} }),
		})
	}
	return policy
}

func (p *Policy) unpackRules(d Direction, with func(peer string) cluster.Rule) cluster.Rules {
	rules := cluster.Rules{None: d.Restricted && len(d.Allow) == 0}
	for _, packed := range d.Allow {
		peer := packed.Peer
		if packed.Prefix.IsValid() {
			peer = packed.Prefix.String()
		} else if packed.Group > 0 && packed.Group <= len(p.Groups) {
			peer = p.Groups[packed.Group-1].Name
		}
		rule := with(peer)
		rule.Protocol, rule.Port = packed.Protocol, cluster.PortRange{First: packed.First, Last: packed.Last}
		rules.Allow = append(rules.Allow, rule)
	}
	return rules
}

// Equal compares all fields.
func (p *Policy) Equal(o *Policy) bool {
	return p == o || p.sameRules(o) && slices.EqualFunc(p.Groups, o.Groups, func(a, b SecurityGroup) bool { return slices.Equal(a.Members, b.Members) })
}

// sameRules reports whether both policies exist, and differ at most in their members.
func (p *Policy) sameRules(o *Policy) bool {
	same := func(a, b Direction) bool { return a.Restricted == b.Restricted && slices.Equal(a.Allow, b.Allow) }
	return p != nil && o != nil && slices.Equal(p.Ingress, o.Ingress) && slices.EqualFunc(p.Groups, o.Groups, func(a, b SecurityGroup) bool {
		return a.Name == b.Name && same(a.Inbound, b.Inbound) && same(a.Outbound, b.Outbound)
	})
}

// changesSince compares the members with those of a policy that has the same rules.
func (p *Policy) changesSince(earlier *Policy) (changes []MemberChange) {
	for n, g := range p.Groups {
		if before := earlier.Groups[n].Members; !slices.Equal(g.Members, before) {
			changes = append(changes, MemberChange{g.Name, g.Members.without(before), before.without(g.Members)})
		}
	}
	return changes
}

// with returns the policy after changes of its members.
func (p *Policy) with(changes []MemberChange) *Policy {
	if p == nil || len(changes) == 0 {
		return p
	}
	next := &Policy{Groups: slices.Clone(p.Groups), Ingress: p.Ingress}
	for _, change := range changes {
		if at := slices.IndexFunc(next.Groups, func(g SecurityGroup) bool { return g.Name == change.Group }); at >= 0 {
			members := append(next.Groups[at].Members.without(change.Left), change.Joined...)
			slices.SortFunc(members, netip.Addr.Compare)
			next.Groups[at].Members = slices.Compact(members)
		}
	}
	return next
}

// Upper bounds of encoded sizes, in bytes.
const (
	groupBytes  = 100
	ruleBytes   = 36
	memberBytes = 3
)

// PolicyBytes is an upper bound of what security groups add to the encoded paths.
func (p SubnetPaths) PolicyBytes() (size int) {
	if p.Policy != nil {
		size += ruleBytes * len(p.Policy.Ingress)
		for _, g := range p.Policy.Groups {
			size += groupBytes + memberBytes*len(g.Members) + ruleBytes*(len(g.Inbound.Allow)+len(g.Outbound.Allow))
		}
	}
	for _, change := range p.Members {
		size += groupBytes + memberBytes*(len(change.Joined)+len(change.Left))
	}
	return size
}

// Addresses are IPv4 addresses in ascending order. In a body they are one byte string, with the
// distance of each from the previous one as a varint: mostly one byte.
type Addresses []netip.Addr

func (l Addresses) without(others Addresses) Addresses {
	return slices.DeleteFunc(slices.Clone(l), func(address netip.Addr) bool {
		_, found := slices.BinarySearchFunc(others, address, netip.Addr.Compare)
		return found
	})
}

// MarshalBinary implements encoding.BinaryMarshaler.
func (l Addresses) MarshalBinary() ([]byte, error) {
	data, previous := make([]byte, 0, len(l)+4), uint32(0)
	for n, address := range l {
		if !address.Is4() || n > 0 && !l[n-1].Less(address) {
			return nil, fmt.Errorf("%w: the member %s is not IPv4, or is out of order", cluster.ErrInvalid, address)
		}
		number := binary.BigEndian.Uint32(address.AsSlice())
		data, previous = binary.AppendUvarint(data, uint64(number-previous)), number
	}
	return data, nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (l *Addresses) UnmarshalBinary(data []byte) error {
	var list Addresses
	for number := uint64(0); len(data) > 0; {
		distance, size := binary.Uvarint(data)
		if size <= 0 || distance > math.MaxUint32-number || distance == 0 && len(list) > 0 {
			return fmt.Errorf("%w: the list of members ends within an entry, or is not one of ascending IPv4 addresses", cluster.ErrInvalid)
		}
		if len(list) == maxElements {
			return tooMany()
		}
		number, data = number+distance, data[size:]
		list = append(list, netip.AddrFrom4([4]byte{byte(number >> 24), byte(number >> 16), byte(number >> 8), byte(number)}))
	}
	*l = list
	return nil
}
