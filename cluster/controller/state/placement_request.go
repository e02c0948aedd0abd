package state

import (
	"cmp"
	"maps"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// PlacementRequest describes the node that an instance needs: the one with its local volumes, if it
// has any, and one that reaches the storage of its shared volumes.
func PlacementRequest(r store.Reader, i cluster.Instance, c Company) payload.PlacementRequest {
	needs := i.Spec.Requirements
	if c.Sharing != "" {
		needs.Together = "volume/" + c.Sharing // no name of a tenant's group has a slash
	}
	if len(c.Labels) > 0 {
		labels := maps.Clone(c.Labels)
		maps.Copy(labels, needs.Labels)
		needs.Labels = labels
	}
	grants := i.Spec.Grants()
	if c.Beside == "" { // it chooses the node of its group
		grants = GrantsOfGroup(r, i)
	}
	return payload.PlacementRequest{
		Architecture: cmp.Or(ArchitectureOf(r, i), c.Architecture),

		Instance:   i.ID,
		Generation: i.Generation,
		Tenant:     i.Tenant,
		Kind:       i.Kind,
		Role:       RoleOf(i),
		Resources:  needs.Resources(),
		Node:       cmp.Or(volumesNode(r, i.ID), restoreNode(r, i), needs.Node, c.Node),
		Hostname:   cmp.Or(needs.Hostname, c.Hostname),
		Labels:     needs.Labels,
		Together:   needs.Together,
		Beside:     c.Beside,
		Others:     c.Others,
		Spread:     needs.Spread,
		Peers:      i.Peers(),
		Leaving:    c.Leaving,
		Storage:    SharedStorage(r, i.ID),
		Placement:  needs.Placement,
		Workload:   i.Workload,
		Grants:     grants,
		GrantNodes: NodesWithGrants(r, i.Tenant, grants),
		Features:   Needs(r, i),
	}
}

// volumesNode is the node that has an instance's volumes, or empty if any node will do.
func volumesNode(r store.Reader, instance string) string {
	for v := range Volumes.By(r, ByInstance, instance) {
		if v.Node != "" {
			return v.Node
		}
	}
	return ""
}

// dataNode is the node that has an unplaced instance's data, or is restoring it. It ignores lost
// nodes, because the instance's group must be free to be restored elsewhere.
func dataNode(r store.Reader, i cluster.Instance) string {
	nodes := []string{restoreNode(r, i)}
	for v := range Volumes.By(r, ByInstance, i.ID) {
		nodes = append(nodes, v.Node)
	}
	for _, id := range nodes {
		if id != "" && !NodeGone(r, id) {
			return id
		}
	}
	return ""
}

// leavingByPeers indexes the instances that a service has given up, and that a node still has.
var leavingByPeers = index("leaving-peers", func(i cluster.Instance) string {
	if i.Node == "" || !i.Retired && i.Desired != cluster.WantDeleted {
		return ""
	}
	return i.Peers()
})

// maxLeavingPeers bounds the size of a placement request.
const maxLeavingPeers = 32

// leavingPeers returns the ids of the peers that must not keep an instance off their nodes.
func leavingPeers(r store.Reader, i cluster.Instance) (ids []string) {
	if i.Service == "" {
		return nil
	}
	for other := range Instances.By(r, leavingByPeers.Name, i.Peers()) {
		if ids = append(ids, other.ID); len(ids) == maxLeavingPeers {
			break
		}
	}
	return ids
}

// Company describes the other instances that affect the choice of an instance's node.
type Company struct {
	Leaving []string // ids of its peers that are about to be deleted

	// These are set for a member of a group that must share a node.
	Beside string            // the node of the others
	Others cluster.Resources // without a node: the resources of those that want one
	// Architecture is the one that a member needs, if the group has no node.
	Architecture cluster.Architecture
	// Leader is an older member that asks for a node on behalf of the group, or nil.
	Leader *cluster.Instance

	// These are set if shared volumes hold the group together.
	Sharing  string            // id of one of them
	Node     string            // that the group's volumes or requirements name
	Hostname string            // without a node: what the others require of it
	Labels   map[string]string // likewise
}

// CompanyOf looks up the group of an instance. The oldest member asks for a node with room for all,
// and the others follow it.
func CompanyOf(r store.Reader, i cluster.Instance) Company {
	if g := sharingGroupOf(r, i); g != nil {
		return g.company(i)
	}
	if i.Spec.Requirements.Together == "" {
		return Company{Leaving: leavingPeers(r, i)}
	}
	return namedCompany(r, i)
}

// namedCompany is CompanyOf for a group that requirements.together names.
func namedCompany(r store.Reader, i cluster.Instance) (c Company) {
	group, first := i.Spec.Requirements.Together, i
	restoring, beside := Restores.Len(r) > 0 && dataNode(r, i) == "", ""
	for other := range Instances.By(r, ByGroup, TogetherKey(i.Tenant, group)) {
		switch {
		case other.ID == i.ID || other.Desired == cluster.WantDeleted:
			continue
		case other.Node != "":
			return Company{Beside: other.Node}
		case other.State == cluster.Pending && other.Desired == cluster.WantActive:
			c.Others = c.Others.Add(other.Spec.Requirements.Resources())
			c.Architecture = cmp.Or(c.Architecture, ArchitectureOf(r, other))
			if older(other, first) {
				first = other
			}
		}
		if restoring && beside == "" { // a restore can choose a node before any member has one
			beside = dataNode(r, other)
		}
	}
	if beside != "" {
		return Company{Beside: beside}
	}
	for batch := range Batches.By(r, ByTenant, i.Tenant) {
		if needs := batch.Template.Spec.Requirements; needs.Together == group {
			c.Others = c.Others.Add(needs.Resources().Times(batch.Count - batch.Unfolded))
			c.Architecture = cmp.Or(c.Architecture, ArchitectureOf(r, batch.Template))
		}
	}
	if first.ID != i.ID {
		c.Leader = new(first)
	}
	return c
}
