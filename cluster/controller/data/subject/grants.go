package subject

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Omissions returns the warning that no copy of a subject has its host mounts, if it has any.
func Omissions(s cluster.Subject) []string {
	if s.Instance == nil || len(s.Instance.Spec.HostMounts) == 0 {
		return nil
	}
	var mounts []string
	for _, m := range s.Instance.Spec.HostMounts {
		mounts = append(mounts, m.Target+" (grant "+m.Grant+")")
	}
	return []string{state.Clip("host mounts are neither copied nor restored: " + strings.Join(mounts, ", "))}
}

// CheckGrants refuses a workload whose grants are gone, or are not on the node that has the copy.
func (c Copy) CheckGrants(r store.Reader, spec cluster.WorkloadSpec) error {
	if err := state.CheckGrants(r, c.Tenant, spec); err != nil {
		return cluster.Wrap(err, "%s", c.Title)
	}
	name := state.LackingGrant(r, c.Tenant, spec.Grants(), c.Node)
	switch {
	case name == "", !slices.ContainsFunc(c.Parts, c.local), c.Node == "":
		return nil
	case c.Source.Deletion != "":
		return state.Conflictf("%s is on node %s, which lacks grant %s; ask an operator to add that node with %s",
			c.Title, c.Node, name, state.AddNodeCommand(r, c.Tenant, name))
	}
	return state.CheckGrantsOn(r, c.Tenant, spec.Grants(), c.Title+" is on", c.Node)
}

// adaptGrants keeps a new instance from writing to the directories and devices of its original.
func (b *builder) adaptGrants() error {
	if !b.spec.UsesGrants() {
		return nil
	}
	b.spec.HostMounts, b.spec.Devices = slices.Clone(b.spec.HostMounts), slices.Clone(b.spec.Devices)
	for k, m := range b.spec.HostMounts {
		writes := func(spec cluster.WorkloadSpec) bool {
			return slices.ContainsFunc(spec.HostMounts, func(other cluster.HostMount) bool {
				return other.Grant == m.Grant && !other.ReadOnly && state.PathsOverlap("/"+other.Subpath, "/"+m.Subpath)
			})
		}
		if twin := b.twin(writes); twin != "" && !m.ReadOnly {
			b.warn("the host mount at %s is read-only, because %s writes to the same files", m.Target, twin)
			b.spec.HostMounts[k].ReadOnly = true
		}
	}
	b.spec.Devices = slices.DeleteFunc(b.spec.Devices, func(d cluster.Device) bool {
		twin := b.twin(func(spec cluster.WorkloadSpec) bool { return slices.Contains(spec.Grants(), d.Grant) })
		taken := twin != "" && state.ExclusiveDevice(b.tx, b.Tenant, d)
		if taken {
			b.warn("it does not get the device of grant %s, because %s uses that", d.Grant, twin)
		}
		return taken
	})
	for _, name := range b.spec.Grants() {
		if g, _ := state.GrantNamed(b.tx, b.Tenant, name); !b.old.Created.IsZero() && g.Created.After(b.old.Created) {
			b.warn("grant %s is newer than the original instance; check that %q is what that used", name, g.Source())
		}
	}
	if b.Source.Deletion == "" {
		b.restore.Warnings = append(b.restore.Warnings, Omissions(b.Subject)...)
	}
	return cmp.Or(b.validate(), b.CheckGrants(b.tx, b.spec))
}

// twin names a user of a grant that runs the same program as the new instance: the original, its
// service, or another restored copy. An instance that is undeleted under its own name has none.
func (b *builder) twin(uses func(cluster.WorkloadSpec) bool) string {
	if b.Source.Deletion != "" && b.name == b.old.Name {
		return ""
	}
	for s := range state.Services.By(b.tx, state.ByTenant, b.Tenant) {
		if (state.MemberName(s, b.old.Number) == b.old.Name || s.Current.Spec.Image == b.spec.Image) && !s.Deleting && uses(s.Current.Spec) {
			return "service " + s.Name
		}
	}
	for i := range state.Instances.By(b.tx, state.ByTenant, b.Tenant) {
		if (i.Name == b.old.Name || i.Spec.Image == b.spec.Image) && i.Name != b.name && uses(i.Spec) { // Admit waits for its own name
			return "instance " + i.Name
		}
	}
	return ""
}
