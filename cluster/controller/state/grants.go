package state

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Grants are created by operators. Workloads refer to them by name. A transaction that adds a use
// conflicts with one that changes a grant through their tenant's usage row.
var Grants = own(Noun[cluster.Grant]{
	Table:   "grants",
	Word:    "grant",
	Meta:    func(g cluster.Grant) Meta { return Meta{ID: g.ID, Tenant: g.Tenant, Name: g.Name} },
	Bound:   Bound{Rows: 256, Bytes: 4 << 20},
	Cascade: DeleteWithTenant,
})

// GrantNamed looks a tenant's grant up. It costs a transaction no operation.
func GrantNamed(r store.Reader, tenant, name string) (cluster.Grant, bool) {
	for g := range Grants.By(r, ByName, tenant+"/"+name) {
		return g, true
	}
	return cluster.Grant{}, false
}

// HasGrants reports whether a tenant has any.
func HasGrants(r store.Reader, tenant string) bool {
	return Grants.Len(r) > 0 && Grants.Any.Stored(r, tenant).Rows > 0
}

// NodesOfGrant returns a grant's nodes without the deleted ones. Those stay in its row until it is
// next updated, because a deleted node is listed again if it reconnects.
func NodesOfGrant(r store.Reader, g cluster.Grant) []cluster.GrantNode {
	return slices.DeleteFunc(slices.Clone(g.Nodes), func(n cluster.GrantNode) bool { return peekNode(r, n.Node).ID == "" })
}

// NodesWithGrants returns the ids of the nodes that have all of the named grants; nil without
// names.
func NodesWithGrants(r store.Reader, tenant string, names []string) (ids []string) {
	if len(names) == 0 {
		return nil
	}
	first, _ := GrantNamed(r, tenant, names[0])
	for _, n := range NodesOfGrant(r, first) {
		if LackingGrant(r, tenant, names[1:], n.Node) == "" {
			ids = append(ids, n.Node)
		}
	}
	return ids
}

// LackingGrant returns the first of the named grants that a tenant does not have on a node, or "".
func LackingGrant(r store.Reader, tenant string, names []string, node string) string {
	for _, name := range names {
		g, _ := GrantNamed(r, tenant, name)
		if _, has := g.On(node); !has {
			return name
		}
	}
	return ""
}

// GrantsTitle names grants in a message: "grant media", or "grants gpu, media".
func GrantsTitle(names []string) string {
	if len(names) == 1 {
		return "grant " + names[0]
	}
	return "grants " + strings.Join(names, ", ")
}

// AddNodeCommand returns, in backquotes, the command that adds a node to one of the named grants.
func AddNodeCommand(r store.Reader, tenant string, names ...string) string {
	name := "NAME"
	if len(names) == 1 {
		name = names[0]
	}
	return fmt.Sprintf("`ciao update grant %s --tenant %s --add-node NODE`", name, tenantName(r, tenant))
}

// CheckGrants refuses a workload whose grants the tenant lacks, that uses one wrongly, or that no
// node could run with them.
func CheckGrants(r store.Reader, tenant string, spec cluster.WorkloadSpec) error {
	if !spec.UsesGrants() {
		return nil
	}
	names := spec.Grants()
	for _, name := range names {
		g, found := GrantNamed(r, tenant, name)
		if !found {
			return fmt.Errorf("%w; an operator can create it with `ciao create grant %s --tenant %s --node NODE %s`",
				NoSuch("grant", name), name, tenantName(r, tenant), grantFlags(spec, name))
		}
		if problem := spec.GrantProblem(name, g.HostResource); problem != "" {
			return fmt.Errorf("%w: %s", cluster.ErrInvalid, problem)
		}
	}
	nodes, needs := NodesWithGrants(r, tenant, names), spec.Requirements
	required := func(id string) bool {
		return cmp.Or(needs.Node, id) == id && (needs.Hostname == "" || cluster.IsHost(needs.Hostname, peekNode(r, id).Hostname))
	}
	switch {
	case len(nodes) == 0:
		return Conflictf("%s", noGrantNode(r, tenant, names))
	case !slices.ContainsFunc(nodes, required):
		return Conflictf("it requires node %s, which lacks %s; remove node and hostname from its requirements, because grants choose the node",
			cmp.Or(needs.Node, needs.Hostname), GrantsTitle(names))
	}
	return nil
}

// grantFlags returns the flags of `ciao create grant` that a workload's uses of a grant need.
func grantFlags(spec cluster.WorkloadSpec, name string) string {
	flags := "--device DEVICE"
	for _, m := range spec.HostMounts {
		if m.Grant != name {
			continue
		}
		if flags = "--directory PATH"; !m.ReadOnly {
			return flags + " --writable"
		}
	}
	return flags
}

func noGrantNode(r store.Reader, tenant string, names []string) string {
	if len(names) == 1 {
		return fmt.Sprintf("the nodes of grant %s are gone; ask an operator to add one with %s", names[0], AddNodeCommand(r, tenant, names...))
	}
	return fmt.Sprintf("no node has %s together, and it or its group needs all of them; "+
		"use only grants that `ciao list grants` shows on one node, or ask an operator to run %s", GrantsTitle(names), AddNodeCommand(r, tenant, names...))
}

// WhyGrantsAreAway explains that all nodes with an instance's grants are lost or deleted, or
// returns "".
func WhyGrantsAreAway(r store.Reader, i cluster.Instance) string {
	names := GrantsOfGroup(r, i)
	if len(names) == 0 || slices.ContainsFunc(NodesWithGrants(r, i.Tenant, names), func(id string) bool { return !peekNode(r, id).Lost() }) {
		return ""
	}
	return noGrantNode(r, i.Tenant, names)
}

// CheckGrantsOn refuses grants that a node lacks although something ties their user to that node.
// The subject is such as "volume data is on". An empty node passes.
func CheckGrantsOn(r store.Reader, tenant string, names []string, subject, node string) error {
	name := LackingGrant(r, tenant, names, node)
	if node == "" || name == "" {
		return nil
	}
	return Conflictf("%s node %s, which lacks grant %s; ask an operator to move it to a node of that grant with `ciao move`", subject, node, name)
}

// AwaitsGrant reports whether an instance's node keeps retrying its start, because a granted
// directory or device is absent.
func AwaitsGrant(i cluster.Instance) bool {
	return i.State == cluster.Starting && i.Cause == cluster.CauseGrant && i.Desired == cluster.WantActive
}

// UpdateAwaitsGrant reports whether a service's instance waits for a disk or device that no
// rollback could do without. Its update then has no deadline, and continues when that returns.
func UpdateAwaitsGrant(s *cluster.Service, i *cluster.Instance) bool {
	return AwaitsGrant(*i) && (s.Previous == nil || s.Rollout.Back ||
		slices.Equal(s.Previous.Spec.HostMounts, i.Spec.HostMounts) && slices.Equal(s.Previous.Spec.Devices, i.Spec.Devices))
}

// ExclusiveGrant returns a grant that an instance of a workload must not use at the same time as
// its replacement, or "".
func ExclusiveGrant(r store.Reader, tenant string, spec cluster.WorkloadSpec) string {
	for _, m := range spec.HostMounts {
		if !m.ReadOnly {
			return m.Grant
		}
	}
	for _, d := range spec.Devices {
		if ExclusiveDevice(r, tenant, d) {
			return d.Grant
		}
	}
	return ""
}

// multiplexedDevices are prefixes of the devices that serve each of their users separately.
var multiplexedDevices = []string{"/dev/dri", "/dev/nvidia", "/dev/kfd", "/dev/accel", "/dev/fuse", "/dev/kvm", "/dev/net/tun"}

// ExclusiveDevice reports whether two users of a device may disturb each other, as those of a
// serial port do. Such a port can have any name, so only GPUs and a few others are known to be
// safe.
func ExclusiveDevice(r store.Reader, tenant string, d cluster.Device) bool {
	g, found := GrantNamed(r, tenant, d.Grant)
	name := path.Join(g.Device, d.Subpath)
	return found && !g.IsCDI() && !slices.ContainsFunc(multiplexedDevices, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// grantsOnlyOn returns an instance's grants if no node but its own has them all.
func grantsOnlyOn(r store.Reader, i cluster.Instance, node string) []string {
	names := i.Spec.Grants()
	if slices.ContainsFunc(NodesWithGrants(r, i.Tenant, names), func(id string) bool { return id != node }) {
		return nil
	}
	return names
}

func usesOnlyHere(i cluster.Instance, names []string) string {
	if len(names) > 1 {
		return fmt.Sprintf("%s uses %s, and no other node has all of them", i.Name, GrantsTitle(names))
	}
	return fmt.Sprintf("%s uses %s, which no other node has", i.Name, GrantsTitle(names))
}

// WhyGrantsExclude says which grants of a group of instances a node lacks, with the remedy for an
// operator, or returns "".
func WhyGrantsExclude(r store.Reader, group []cluster.Instance, n cluster.Node) string {
	for _, i := range group {
		names := slices.DeleteFunc(i.Spec.Grants(), func(name string) bool { return LackingGrant(r, i.Tenant, []string{name}, n.ID) == "" })
		if len(names) > 0 {
			return fmt.Sprintf("node %s lacks %s, which %s uses; if it has the same files or device, run %s",
				NodeName(n), GrantsTitle(names), i.Name, AddNodeCommand(r, i.Tenant, names...))
		}
	}
	return ""
}

// WhyGrantsKeep says which grants keep a group of instances on a node, with the remedy for an
// operator. It is empty if another node has them too.
func WhyGrantsKeep(r store.Reader, group []cluster.Instance, node string) string {
	for _, i := range group {
		if names := grantsOnlyOn(r, i, node); len(names) > 0 {
			return fmt.Sprintf("%s; if another node has the same files or device, run %s", usesOnlyHere(i, names), AddNodeCommand(r, i.Tenant, names...))
		}
	}
	return ""
}

// PathsOverlap reports whether two absolute, clean paths are equal, or one is inside the other.
func PathsOverlap(a, b string) bool {
	if a == "" || b == "" {
		return false
	}
	a, b = strings.TrimSuffix(a, "/")+"/", strings.TrimSuffix(b, "/")+"/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// SerializeAddresses makes transactions conflict that claim the address of a repository or the path
// of a grant, whatever their tenants.
func SerializeAddresses(tx store.Tx, owner string) error {
	return Claims.Put(tx, Claim{Key: "repository-addresses", Owner: owner})
}
