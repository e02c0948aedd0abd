package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// sharingGroup is everything that must be on one node because of shared volumes: the instances,
// services and jobs that share a volume, their other volumes, whoever shares those, and so on. It
// is derived from the rows whenever it is needed, and never stored (ADR 52).
//
// Collecting it protects no row. Transactions that extend or place a group conflict with each other
// through their tenant's usage row.
type sharingGroup struct {
	r      store.Reader
	tenant string
	seen   map[string]bool
	queue  []func()

	key       string   // least id of its shared volumes; empty if nothing is shared
	anchors   []anchor // those of the first member come first
	instances []cluster.Instance
	deleting  []cluster.Instance // that may still have a shared file system in Ceph mounted
	inCeph    []cluster.Volume   // its shared file systems in Ceph
	services  []cluster.Service
	folded    map[string]bool // ids of instances that are still in a batch
	editedJob string          // name of a job whose stored recipe is being replaced
}

// anchor ties a group to a node.
type anchor struct {
	node    string
	subject string // such as "volume data is on"
	hasData bool
}

func collectGroup(r store.Reader, tenant string, first func(*sharingGroup)) *sharingGroup {
	g := &sharingGroup{r: r, tenant: tenant, seen: map[string]bool{}, folded: map[string]bool{}}
	first(g)
	for k := 0; k < len(g.queue); k++ {
		g.queue[k]()
	}
	return g
}

func groupOfInstance(r store.Reader, i cluster.Instance) *sharingGroup {
	return collectGroup(r, i.Tenant, func(g *sharingGroup) { g.addInstance(i.ID, i) })
}

// sharingGroupOf returns nil if no shared volume bears on an instance's node.
func sharingGroupOf(r store.Reader, i cluster.Instance) *sharingGroup {
	if Volumes.Len(r) == 0 || i.Spec.Requirements.Together == "" && !SharesVolumes(r, i.ID) {
		return nil
	}
	if g := groupOfInstance(r, i); g.key != "" {
		return g
	}
	return nil
}

func groupOfService(r store.Reader, s cluster.Service) *sharingGroup {
	return collectGroup(r, s.Tenant, func(g *sharingGroup) { g.addService(s) })
}

// visit reports whether a key is new to the group.
func (g *sharingGroup) visit(key string) bool {
	seen := g.seen[key]
	g.seen[key] = true
	return !seen
}

func (g *sharingGroup) addVolume(v cluster.Volume, shared bool) {
	// A lost volume keeps the id of its node, but the group must be free to be restored elsewhere.
	if v.Node != "" && v.State != cluster.VolumeDeleting && v.State != cluster.VolumeLost && g.visit(v.ID) {
		g.anchors = append(g.anchors, anchor{v.Node, "volume " + VolumeName(v) + " is on", v.Stays()})
	}
	if shared && g.visit("sharers/"+v.ID) {
		g.key = min(cmp.Or(g.key, v.ID), v.ID)
		if v.CephFiles() {
			g.inCeph = append(g.inCeph, v)
		}
		g.queue = append(g.queue, func() { g.addSharers(v) })
	}
}

func (g *sharingGroup) addSharers(v cluster.Volume) {
	for _, m := range v.Mounts() {
		if m.Place.Shared && !g.seen[m.Instance] {
			g.addInstance(m.Instance, peek(g.r, Instances, m.Instance))
		}
	}
	for _, s := range servicesNaming(g.r, v) {
		if sharesIn(s.Current.Spec, v) {
			g.addService(s)
		}
	}
	for j := range Jobs.By(g.r, ByTenant, g.tenant) {
		if !j.Deleting && sharesIn(j.Recipe.Spec, v) {
			g.addJob(j)
		}
	}
}

// addInstance adds an instance, whose row is zero while it is in a batch.
func (g *sharingGroup) addInstance(id string, i cluster.Instance) {
	if !g.visit(id) {
		return
	}
	if i.Desired == cluster.WantDeleted {
		g.addDeleting(i)
		return
	}
	for _, m := range MountsOf(g.r, id) {
		g.addVolume(m.Volume, m.Place.Shared)
	}
	if i.ID == "" {
		g.folded[id] = true
		return
	}
	g.instances = append(g.instances, i)
	g.addRequirements("instance "+i.Name, i.Spec.Requirements)
}

// addDeleting adds an instance that is being deleted. Only its mounts of Ceph still matter.
func (g *sharingGroup) addDeleting(i cluster.Instance) {
	mounts := slices.DeleteFunc(MountsOf(g.r, i.ID), func(m Mount) bool { return !m.Volume.CephFiles() || !m.Place.Shared })
	if i.Node == "" || len(mounts) == 0 {
		return
	}
	g.deleting = append(g.deleting, i)
	for _, m := range mounts {
		g.addVolume(m.Volume, true)
	}
}

// mounts returns the nodes of the group's shared file systems in Ceph. Unlike other anchors, they
// last only until the users have left.
func (g *sharingGroup) mounts() (anchors []anchor) {
	for _, v := range g.inCeph {
		if node := UsersNode(g.r, v, ""); node != "" {
			anchors = append(anchors, anchor{node: node, subject: "volume " + VolumeName(v) + " is used on"})
		}
	}
	return anchors
}

// addService adds a service by its current revision, whether it has instances yet or not.
func (g *sharingGroup) addService(s cluster.Service) {
	if !g.visit(s.ID) {
		return
	}
	g.services = append(g.services, s)
	spec := s.Current.Spec
	g.addNamedVolumes(spec)
	for _, number := range numbersAtCount(s) {
		for k, name := range VolumeNames(g.r, s.Tenant, MemberName(s, number), spec) {
			if v, exists := volumeNamed(g.r, s.Tenant, name); name != "" && exists {
				g.addVolume(v, false)
			} else {
				g.addSource(spec.Volumes[k])
			}
		}
	}
	g.addRequirements("service "+s.Name, spec.Requirements)
}

func (g *sharingGroup) addJob(j cluster.Job) {
	if !g.visit("job/" + j.Name) {
		return
	}
	g.addNamedVolumes(j.Recipe.Spec)
	for _, entry := range j.Recipe.Spec.Volumes {
		g.addSource(entry)
	}
	g.addRequirements("job "+j.Name, j.Recipe.Spec.Requirements)
}

func (g *sharingGroup) addNamedVolumes(spec cluster.WorkloadSpec) {
	for _, entry := range spec.Volumes {
		if v, exists := PeekVolume(g.r, g.tenant, entry.Volume); exists {
			g.addVolume(v, entry.Shared)
		}
	}
}

// addSource adds the volume that an entry will be a copy of, because the copy is made on its node.
func (g *sharingGroup) addSource(entry cluster.VolumeSpec) {
	if v, exists := PeekVolume(g.r, g.tenant, entry.CopyOf); exists && v.Made {
		g.addVolume(v, false)
	}
}

func (g *sharingGroup) addRequirements(owner string, needs cluster.Requirements) {
	if needs.Node != "" {
		g.anchors = append(g.anchors, anchor{node: needs.Node, subject: owner + " requires"})
	}
	if key := TogetherKey(g.tenant, needs.Together); needs.Together != "" && g.visit(key) {
		g.queue = append(g.queue, func() {
			for other := range Instances.By(g.r, ByGroup, key) {
				g.addInstance(other.ID, other)
			}
		})
	}
}

// node is where the group's volumes or requirements put it; empty if they do not.
func (g *sharingGroup) node() string {
	if len(g.anchors) == 0 {
		return ""
	}
	return g.anchors[0].node
}

// home is the node that the group is on or should go to; empty if it may choose. A service that is
// about to get its first shared volume draws the group to its data, which cannot move.
func (g *sharingGroup) home() string {
	if g.node() != "" || g.key == "" {
		return g.node()
	}
	if mounts := g.mounts(); len(mounts) > 0 {
		return mounts[0].node
	}
	for _, i := range g.instances {
		if len(g.inCeph) > 0 && i.Node != "" && !tiesGroup(g.r, i) {
			continue
		}
		if node := cmp.Or(i.Node, dataNode(g.r, i)); node != "" {
			return node
		}
	}
	var oldest cluster.Instance
	for _, s := range g.services {
		for i := range Instances.By(g.r, ByService, s.ID) {
			if !i.Member.Kept && DataOutsideVolumes(i) != "" && (oldest.ID == "" || older(i, oldest)) {
				oldest = i
			}
		}
	}
	return oldest.Node
}

func older(a, b cluster.Instance) bool {
	return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID)) < 0
}

// check refuses a group that is tied to two nodes. Where nothing is shared, only data counts.
func (g *sharingGroup) check() error {
	anchors := slices.DeleteFunc(slices.Concat(g.anchors, g.mounts()), func(a anchor) bool { return g.key == "" && !a.hasData })
	for _, other := range anchors {
		if first := anchors[0]; other.node != first.node {
			return Conflictf("%s node %s and %s node %s, but an instance runs on one node with all its volumes and with everything that shares them; "+
				"use a new volume in place of one, and copy its files with `ciao cp`", first.subject, first.node, other.subject, other.node)
		}
	}
	return nil
}

// company describes the group for the placement of one of its instances.
func (g *sharingGroup) company(self cluster.Instance) Company {
	c := Company{Sharing: g.key, Node: g.node(), Beside: g.home()}
	if c.Beside != "" {
		return c
	}
	c.Labels = map[string]string{}
	add := func(spec cluster.WorkloadSpec, image *cluster.ImageContent, count int) {
		c.Architecture = cmp.Or(c.Architecture, RecipeArchitecture(cluster.Recipe{Spec: spec, Image: image}))
		c.Others = c.Others.Add(spec.Requirements.Resources().Times(max(count, 0)))
		c.Hostname = cmp.Or(c.Hostname, spec.Requirements.Hostname)
		maps.Copy(c.Labels, spec.Requirements.Labels)
	}
	for _, s := range g.services {
		if s.ID == self.Service {
			s.Spec.Count--
		}
		add(s.Current.Spec, s.Current.Image, s.Spec.Count)
	}
	leader := self
	for _, i := range g.instances {
		if i.ID == self.ID || i.State != cluster.Pending || i.Desired != cluster.WantActive {
			continue
		}
		if !g.seen[i.Service] {
			add(i.Spec, i.Image, 1)
		}
		if older(i, leader) {
			leader = i
		}
	}
	for batch := range Batches.By(g.r, ByTenant, g.tenant) {
		left, spec := batch.Count-batch.Unfolded, batch.Template.Spec
		switch {
		case batch.InstanceID(batch.Unfolded) == self.ID: // an explanation asks before it is unfolded
			add(spec, batch.Template.Image, left-1)
		case g.folded[batch.InstanceID(batch.Count-1)], g.seen[TogetherKey(g.tenant, spec.Requirements.Together)]:
			add(spec, batch.Template.Image, left)
		}
	}
	if leader.ID != self.ID {
		c.Leader = &leader
	}
	return c
}

// CheckSharing refuses an instance whose shared volumes tie it to two nodes. The transaction has
// stored its volumes.
func CheckSharing(tx store.Tx, i cluster.Instance) error {
	if !SharesVolumes(tx, i.ID) {
		return nil
	}
	return cmp.Or(groupOfInstance(tx, i).check(), SerializeTenant(tx, i.Tenant))
}

// CheckJobSharing refuses a job whose shared volumes tie it to two nodes.
func CheckJobSharing(r store.Reader, tenant, name string, recipe cluster.Recipe) error {
	g := collectGroup(r, tenant, func(g *sharingGroup) { g.addJob(cluster.Job{Name: name, Recipe: recipe}) })
	if g.key == "" {
		return nil
	}
	return g.check()
}

// HomeOf is the node on which a service's instances must run to get the volumes that its current
// revision names; empty if there is none yet.
func HomeOf(r store.Reader, s cluster.Service) string {
	if !namesVolumes(s.Current.Spec) {
		return ""
	}
	g := groupOfService(r, s)
	if slices.ContainsFunc(g.anchors, func(a anchor) bool { return a.node != g.node() }) {
		return ""
	}
	return g.home()
}

func namesVolumes(spec cluster.WorkloadSpec) bool {
	return slices.ContainsFunc(spec.Volumes, func(entry cluster.VolumeSpec) bool { return entry.Volume != "" })
}

// peek returns a row, or zero if there is none. Unlike Get it neither protects the row nor counts
// against the operations of a transaction, of which a volume's users could take all.
func peek[T any](r store.Reader, rows *Owned[T], id string) T {
	row, _ := store.GetUnprotected(r, rows.Table, id)
	return row
}

// PeekVolume looks a tenant's volume up by name or id, as peek does.
func PeekVolume(r store.Reader, tenant, ref string) (cluster.Volume, bool) {
	if ref == "" {
		return cluster.Volume{}, false
	}
	if v, found := volumeNamed(r, tenant, ref); found {
		return v, true
	}
	v := peek(r, Volumes, ref)
	return v, v.ID != "" && v.Tenant == tenant
}

// PeekInstance looks an instance up by id, as peek does.
func PeekInstance(r store.Reader, id string) (cluster.Instance, bool) {
	i := peek(r, Instances, id)
	return i, i.ID != ""
}
