package state

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Grouped reports whether other instances may have to share an instance's node.
func Grouped(r store.Reader, i cluster.Instance) bool {
	return i.Spec.Requirements.Together != "" || SharesVolumes(r, i.ID)
}

// GrantsOfGroup returns the sorted names of the grants that an instance's node must have: its own,
// and those of everything that must share its node.
func GrantsOfGroup(r store.Reader, i cluster.Instance) []string {
	if i.ID == "" || !HasGrants(r, i.Tenant) || !Grouped(r, i) {
		return i.Spec.Grants()
	}
	return groupOfInstance(r, i).grants(i.Spec)
}

// grants returns the sorted names of the grants of a workload and of the group's members, including
// those that have no instances yet. A service counts by its current revision.
func (g *sharingGroup) grants(own cluster.WorkloadSpec) []string {
	names := own.Grants()
	add := func(spec cluster.WorkloadSpec, member bool) {
		if spec.UsesGrants() && (member || g.seen[TogetherKey(g.tenant, spec.Requirements.Together)]) {
			names = append(names, spec.Grants()...)
		}
	}
	for _, i := range g.instances {
		if i.Service == "" && i.Job == "" {
			add(i.Spec, true)
		}
	}
	for _, s := range g.services {
		add(s.Current.Spec, true)
	}
	for s := range Services.By(g.r, ByTenant, g.tenant) {
		if !g.seen[s.ID] && !s.Deleting {
			add(s.Current.Spec, false)
		}
	}
	for j := range Jobs.By(g.r, ByTenant, g.tenant) {
		if !j.Deleting && j.Name != g.editedJob {
			add(j.Recipe.Spec, g.seen["job/"+j.Name])
		}
	}
	for batch := range Batches.By(g.r, ByTenant, g.tenant) {
		add(batch.Template.Spec, g.folded[batch.InstanceID(batch.Count-1)])
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkGrants refuses a workload whose group cannot be on a node with its grants. It ignores the
// instances of the service with the id replaced.
func (g *sharingGroup) checkGrants(spec cluster.WorkloadSpec, replaced string) error {
	if names := g.grants(spec); len(NodesWithGrants(g.r, g.tenant, names)) == 0 {
		return Conflictf("%s", noGrantNode(g.r, g.tenant, names))
	}
	anchors := slices.DeleteFunc(slices.Clone(g.anchors), func(a anchor) bool { return g.key == "" && !a.hasData })
	for _, i := range g.instances {
		if (replaced == "" || i.Service != replaced) && tiesGroup(g.r, i) {
			anchors = append(anchors, anchor{node: i.Node, subject: "instance " + i.Name + " of its group is on"})
		}
	}
	names := spec.Grants()
	for _, a := range anchors {
		if err := CheckGrantsOn(g.r, g.tenant, names, a.subject, a.node); err != nil {
			return err
		}
	}
	return nil
}

// checkGrantsOfBatch refuses new instances whose volumes or groups keep them from their grants. The
// transaction has attached their volumes.
func checkGrantsOfBatch(r store.Reader, batch cluster.Batch) error {
	if !batch.Template.Spec.UsesGrants() {
		return nil
	}
	i, _ := batch.Instance(0)
	return collectGroup(r, i.Tenant, func(g *sharingGroup) {
		g.addInstance(i.ID, i)
		for _, v := range batch.Volumes {
			g.addSource(cluster.VolumeSpec{CopyOf: v.Source})
		}
	}).checkGrants(i.Spec, i.Service)
}

// CheckJobGrants is [CheckGrants] for a job, with regard to its volumes and groups.
func CheckJobGrants(r store.Reader, tenant, name string, spec cluster.WorkloadSpec) error {
	if err := CheckGrants(r, tenant, spec); err != nil || !spec.UsesGrants() {
		return err
	}
	g := collectGroup(r, tenant, func(g *sharingGroup) { g.addJob(cluster.Job{Name: name, Recipe: cluster.Recipe{Spec: spec}}) })
	g.editedJob = name
	return g.checkGrants(spec, "")
}

// checkServiceGrants is the same for the current revision of a service.
func checkServiceGrants(r store.Reader, s cluster.Service) error {
	spec := s.Current.Spec
	if err := CheckGrants(r, s.Tenant, spec); err != nil || !spec.UsesGrants() {
		return err
	}
	if name := ExclusiveGrant(r, s.Tenant, spec); name != "" && spec.Drain == cluster.StartFirst {
		return fmt.Errorf("%w: workload %s has drain: start-first, so an old and a new instance would both write to grant %s; use stop-first",
			cluster.ErrInvalid, s.Current.Name, name)
	}
	replaced := s.ID
	if s.Spec.Count > 1 { // they are replaced in turn, so each keeps the others on its node
		replaced = ""
	}
	return groupOfService(r, s).checkGrants(spec, replaced)
}
