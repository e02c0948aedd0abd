package state

import (
	"cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Groups are instances of one tenant that must share a node (requirements.together) or must not
// (requirements.spread). A node is recorded only if it breaks no group, whatever the scheduler
// knows (BreaksGroup). The first member of a group that is together chooses the node, and the
// others follow. Instances that share volumes are together, too: see sharingGroup.

// TogetherKey finds, by ByGroup, the instances that must share a node.
func TogetherKey(tenant, group string) string { return "together/" + tenant + "/" + group }

func spreadKey(tenant, group string) string { return "spread/" + tenant + "/" + group }

// groupsOf indexes an instance by the groups that it is in.
func groupsOf(i cluster.Instance) (keys []string) {
	if group := i.Spec.Requirements.Together; group != "" {
		keys = append(keys, TogetherKey(i.Tenant, group))
	}
	if group := i.Spec.Requirements.Spread; group != "" {
		keys = append(keys, spreadKey(i.Tenant, group))
	}
	return keys
}

// BreaksGroup reports whether an instance would break a group on that node.
func BreaksGroup(tx store.Tx, i cluster.Instance, node string) bool {
	if g := sharingGroupOf(tx, i); g != nil && cmp.Or(g.home(), node) != node {
		return true
	}
	needs := i.Spec.Requirements
	if needs.Together == "" {
		return Crowded(tx, i, node)
	}
	if member := placedMember(tx, TogetherKey(i.Tenant, needs.Together), i.ID); member != "" {
		// protects it, because any controller may take instances from a lost node
		current, err := Instances.Get(tx, member)
		return err == nil && current.Node != node // those that have a node have the same
	}
	return Crowded(tx, i, node)
}

// placedMember returns the id of another member of a group that has a node; empty if there is none.
func placedMember(r store.Reader, group, self string) string {
	for other := range Instances.By(r, ByGroup, group) {
		if other.ID != self && other.Node != "" && other.Desired != cluster.WantDeleted {
			return other.ID
		}
	}
	return ""
}

// SerializeGroup makes transactions conflict that give nodes to members of groups of one tenant.
// They write different rows, so each would see the group as it was before the other. An instance
// with grants conflicts with the removal of a node from them in the same way.
func SerializeGroup(tx store.Tx, i cluster.Instance) error {
	if len(groupsOf(i)) == 0 && !SharesVolumes(tx, i.ID) && !i.Spec.UsesGrants() {
		return nil
	}
	return SerializeTenant(tx, i.Tenant)
}

// SerializeTenant makes transactions of one tenant conflict, by writing its usage row as it is.
func SerializeTenant(tx store.Tx, tenant string) error {
	usage, err := Usages.Get(tx, tenant)
	if err != nil {
		return NoSuch("tenant", tenant)
	}
	return Usages.Put(tx, usage)
}

// occupies reports whether a member keeps the others of its group from a node. A failed one does
// not.
func occupies(member cluster.Instance, node string) bool {
	return member.Node == node && member.State != cluster.Failed
}

// Crowded reports whether a node has an instance that must not share a node with this one.
func Crowded(r store.Reader, i cluster.Instance, node string) bool {
	if i.Spec.Requirements.Spread == "" || node == "" {
		return false // first, because a look is expensive in a transaction that has written
	}
	self := i.ID // the loop's body must not capture i, which would be allocated
	for other := range Instances.By(r, ByGroup, spreadKey(i.Tenant, i.Spec.Requirements.Spread)) {
		if other.ID != self && occupies(other, node) {
			return true
		}
	}
	return false
}
