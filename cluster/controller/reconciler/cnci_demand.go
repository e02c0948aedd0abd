package reconciler

import (
	"time"

	"github.com/ciaocloud/ciao/internal/fair"
)

// A tenant can fill hundreds of subnets with instances that fit no node, and a CNCI for each would
// take room and start slots from everybody. So a subnet gets its CNCI only when one of its
// instances has a node, or when it is next in line.

// placed reports whether one of the subnet's instances has a node.
func (n *network) placed() bool {
	_, unplaced := n.nodes[""]
	return len(n.nodes) > 1 || len(n.nodes) == 1 && !unplaced
}

// needsCNCI reports whether a subnet that is in use should have a CNCI. Subnets fill in the order
// of their prefixes. The one after a subnet with a placed instance gets its CNCI in advance, and so
// does the tenant's first, so that instances rarely wait for it.
func (n *network) needsCNCI(all map[string]*network) bool {
	if n.placed() || len(n.external) > 0 {
		return true
	}
	var previous *network
	for _, other := range all {
		if other.subnet.Tenant == n.subnet.Tenant && other.precedes(n) && (previous == nil || previous.precedes(other)) {
			previous = other
		}
	}
	return previous == nil || previous.placed()
}

func (n *network) precedes(other *network) bool {
	return n.subnet.Prefix.Addr().Less(other.subnet.Prefix.Addr())
}

// scouting lets the instances of a subnet without a CNCI ask for a node one at a time. Together
// they could take the last room from the CNCI that they need.
type scouting struct {
	instance string    // that has asked
	until    time.Time // when its answer is overdue
	waiting  fair.Queue[string]
}

// admits reports whether an instance may request a node now. If not, it queues the instance.
func (p *scouting) admits(instance string, now time.Time, patience time.Duration) bool {
	if instance != p.instance && now.Before(p.until) {
		p.waiting.Add("", instance)
		return false
	}
	p.waiting.Remove(instance)
	p.instance, p.until = instance, now.Add(patience)
	return true
}

// refused notes that an instance found no node, and returns the one to ask next, if any.
func (p *scouting) refused(instance string) (next string) {
	if instance == p.instance {
		p.instance, p.until = "", noTime
		_, next, _ = p.waiting.Next()
	}
	return next
}
