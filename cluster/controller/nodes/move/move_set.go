package move

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Limits of one move. The commit writes all moved rows, and a few others, in one transaction.
const (
	maxRows      = 100
	maxBytes     = store.MaxTransactionBytes * 2 / 3
	maxSnapshots = 32
)

// moveSet is the set of resources that a move transfers: its subject, and everything that must
// share a node with it. Its lists are sorted by id.
type moveSet struct {
	tenant string
	name   string // of the subject: instance db
	from   string // id of its node

	instances []cluster.Instance // on the source
	unplaced  []cluster.Instance // without a node; they will follow the others
	volumes   []cluster.Volume   // local ones, or the one that is converted
	disks     []cluster.Volume   // of its instances, in shared storage
	snapshots []cluster.Snapshot
	// the services and jobs that claim its volumes, as instances with only a name and a workload
	claimants []cluster.Instance
	staying   int // snapshots that do not fit
}

var errSubjectGone = state.Conflictf("it was deleted during the move; if an update has replaced it, move the new instance")

// setOf returns the present resources of a stored move.
func setOf(r store.Reader, m cluster.Move) (moveSet, error) {
	if m.Converts() {
		return gatherConversion(r, m)
	}
	return gather(r, m.Subject, m.ID)
}

// gather collects the resources that move with a subject, for the move with the given id. It adds
// no row to a transaction's read set. It returns ErrNotFound if the subject of a new move does not
// exist, and ErrConflict if it cannot move.
func gather(r store.Reader, subject, move string) (moveSet, error) {
	g := &closure{r: r, seen: map[string]bool{}}
	if err := g.addSubject(subject); move != "" && errors.Is(err, cluster.ErrNotFound) {
		return g.moveSet, errSubjectGone
	} else if err != nil {
		return g.moveSet, err
	}
	for k := 0; k < len(g.queue) && g.rows() <= maxRows; k++ {
		g.queue[k]()
	}
	bytes := jsonBytes(g.instances) + jsonBytes(g.unplaced) + jsonBytes(g.volumes) + jsonBytes(g.disks)
	if g.rows() > maxRows || bytes > maxBytes {
		return g.moveSet, state.Conflictf("%s must share its node with more than one move can take (%d instances and volumes, or %d KiB of their definitions); "+
			"delete some, or scale their services down", g.name, maxRows, maxBytes>>10)
	}
	g.addSnapshots(move, bytes)
	sortByID(state.Instances, g.instances, g.unplaced)
	sortByID(state.Volumes, g.volumes, g.disks)
	sortByID(state.Snapshots, g.snapshots)
	return g.moveSet, g.check(r, move)
}

func sortByID[T any](table *state.Owned[T], lists ...[]T) {
	for _, rows := range lists {
		sorting.Sort(rows, func(a, b T) int { return cmp.Compare(table.Meta(a).ID, table.Meta(b).ID) })
	}
}

func idsOf[T any](table *state.Owned[T], rows []T) (ids []string) {
	for _, row := range rows {
		ids = append(ids, table.Meta(row).ID)
	}
	return ids
}

func jsonBytes(rows any) int {
	data, _ := json.Marshal(rows) // they come from the store
	return len(data)
}

func (c moveSet) rows() int {
	return len(c.instances) + len(c.unplaced) + len(c.volumes) + len(c.disks) + len(c.snapshots)
}

func (c moveSet) ids() []string {
	return slices.Concat(idsOf(state.Instances, c.instances), idsOf(state.Volumes, c.volumes), idsOf(state.Snapshots, c.snapshots))
}

// list copies the resources' ids and the warnings into a move.
func (c moveSet) list(m *cluster.Move) {
	m.Instances, m.Volumes, m.Snapshots = idsOf(state.Instances, c.instances), idsOf(state.Volumes, c.volumes), idsOf(state.Snapshots, c.snapshots)
	m.Warnings = nil
	if m.Storage == cluster.StorageCeph {
		m.Warnings = []string{fmt.Sprintf("in Ceph, its size of %d MiB is a hard limit, which `ciao update volume --size` raises", c.volumes[0].SizeMiB)}
	}
	if warning := c.scratchWarning(); warning != "" && !m.Converts() {
		m.Warnings = append(m.Warnings, warning)
	}
	if c.staying > 0 {
		m.Warnings = append(m.Warnings, fmt.Sprintf("older snapshots (%d) stay on the source; to roll back to one, first run `ciao move --snapshot NAME`", c.staying))
	}
}

// scratchWarning is empty unless an instance leaves a root file system behind.
func (c moveSet) scratchWarning() string {
	names := []string{}
	for _, i := range c.instances {
		if i.Kind != cluster.KindVM && state.HasLocalFiles(i) {
			names = append(names, i.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	who := "instance " + names[0]
	if len(names) > 1 {
		who = fmt.Sprintf("%s and %d more", who, len(names)-1)
	}
	return "files that " + who + " wrote outside volumes and VOLUME directories do not move, because a root file system is scratch space"
}

// closure computes the transitive closure of the resources that must share a node.
type closure struct {
	moveSet
	r     store.Reader
	seen  map[string]bool
	queue []func()
}

// visit reports whether a key is new.
func (g *closure) visit(key string) bool {
	seen := g.seen[key]
	g.seen[key] = true
	return !seen
}

func (g *closure) addSubject(id string) error {
	if i, err := state.Instances.Find(g.r, state.Operator, id); err == nil {
		g.tenant, g.name, g.from = i.Tenant, "instance "+i.Name, i.Node
		for v := range state.Volumes.By(g.r, state.ByInstance, id) {
			g.from = cmp.Or(g.from, v.Node)
		}
		switch {
		case i.Desired == cluster.WantDeleted:
			return state.Conflictf("%s is being deleted", g.name)
		case g.from == "":
			return state.Conflictf("%s is %s and has no node, so there is nothing to move", g.name, i.State)
		}
		g.addInstance(i)
		return nil
	}
	if v, err := state.Volumes.Find(g.r, state.Operator, id); err == nil {
		g.tenant, g.name, g.from = v.Tenant, "volume "+state.VolumeName(v), v.Node
		switch {
		case v.Shared():
			return state.Conflictf("%s is in Ceph, which all nodes reach, so there is nothing to move", g.name)
		case v.State == cluster.VolumeDeleting, v.State == cluster.VolumeFailed:
			return state.Conflictf("%s is %s, so there is nothing to move", g.name, v.State)
		case v.Node == "":
			return state.Conflictf("%s has no node yet, so there is nothing to move; it goes to the node of its first instance", g.name)
		}
		g.addVolume(v)
		return nil
	}
	s, err := state.Snapshots.Find(g.r, state.Operator, id)
	g.tenant, g.name, g.from, g.snapshots = s.Tenant, "snapshot "+s.Name, s.Node, []cluster.Snapshot{s}
	switch {
	case err != nil:
		return state.NoSuch("instance, volume or snapshot", id)
	case s.State != cluster.CopyReady:
		return state.Conflictf("%s is %s; only a ready one can move", g.name, s.State)
	case s.Node == "":
		return state.Conflictf("%s is in Ceph, which all nodes reach, so there is nothing to move", g.name)
	}
	return nil
}

func (g *closure) addInstance(i cluster.Instance) {
	if i.Node != "" && i.Node != g.from || !g.visit(i.ID) {
		return
	}
	if i.Node == "" {
		g.unplaced = append(g.unplaced, i)
	} else {
		g.instances = append(g.instances, i)
	}
	g.queue = append(g.queue, func() {
		for v := range state.Volumes.By(g.r, state.ByInstance, i.ID) {
			if g.addVolume(v); v.Shared() && i.Node != "" && g.visit("disk/"+v.ID) {
				g.disks = append(g.disks, v)
			}
		}
		g.addGroup(i.Spec.Requirements.Together)
		if s, found := store.GetUnprotected(g.r, state.Services.Table, i.Service); found && !s.Deleting && !i.Member.Kept {
			g.addNamedVolumes(s.Current.Spec) // it may have yet to mount them
		}
	})
}

func (g *closure) addGroup(name string) {
	if key := state.TogetherKey(g.tenant, name); name != "" && g.visit(key) {
		for i := range state.Instances.By(g.r, state.ByGroup, key) {
			if i.Desired != cluster.WantDeleted {
				g.addInstance(i)
			}
		}
	}
}

func (g *closure) addVolume(v cluster.Volume) {
	if v.Node != g.from && !v.CephFiles() || v.State == cluster.VolumeDeleting || v.State == cluster.VolumeFailed || !g.visit(v.ID) {
		return
	}
	if !v.CephFiles() { // that is not copied, but its users move together
		g.volumes = append(g.volumes, v)
	}
	g.queue = append(g.queue, func() {
		for _, id := range v.Users() {
			if i, found := state.PeekInstance(g.r, id); found { // one in a batch follows the volume later
				g.addInstance(i)
			}
		}
		for other := range state.Volumes.By(g.r, state.ByNode, g.from) { // a copy is made on the node of its source
			if other.Source == v.ID && !other.Made || v.Source == other.ID && !v.Made {
				g.addVolume(other)
			}
		}
		for s := range state.Services.By(g.r, state.ByTenant, g.tenant) {
			if !s.Deleting && state.NamesVolume(s.Current.Spec, v) {
				g.addService(s)
			}
		}
		for j := range state.Jobs.By(g.r, state.ByTenant, g.tenant) {
			if !j.Deleting && state.NamesVolume(j.Recipe.Spec, v) && g.visit(j.ID) {
				g.addClaimant("job "+j.Name, j.Recipe)
			}
		}
	})
}

// addService adds a service that claims a volume, so that all its instances must be on one node.
func (g *closure) addService(s cluster.Service) {
	if !g.visit(s.ID) {
		return
	}
	g.addClaimant("service "+s.Name, s.Current.Recipe)
	for i := range state.Instances.By(g.r, state.ByService, s.ID) {
		if !i.Member.Kept && i.Desired != cluster.WantDeleted {
			g.addInstance(i)
		}
	}
	numbers := slices.Clone(s.Numbers)
	for n := 1; n <= min(s.Spec.Count, maxRows); n++ {
		numbers = append(numbers, n)
	}
	for _, number := range numbers { // the volumes of instances that it has yet to create
		for _, name := range state.VolumeNames(g.r, g.tenant, state.MemberName(s, number), s.Current.Spec) {
			g.addVolumeNamed(name)
		}
	}
}

func (g *closure) addClaimant(name string, recipe cluster.Recipe) {
	spec := recipe.Spec
	g.claimants = append(g.claimants, cluster.Instance{Name: name, Tenant: g.tenant, Kind: spec.Kind, Spec: spec, Image: recipe.Image})
	g.addNamedVolumes(spec)
	for _, entry := range spec.Volumes {
		g.addVolumeNamed(entry.CopyOf)
	}
	g.addGroup(spec.Requirements.Together)
}

func (g *closure) addNamedVolumes(spec cluster.WorkloadSpec) {
	for _, entry := range spec.Volumes {
		g.addVolumeNamed(entry.Volume)
	}
}

func (g *closure) addVolumeNamed(ref string) {
	if v, found := state.PeekVolume(g.r, g.tenant, ref); found {
		g.addVolume(v)
	}
}

// addSnapshots adds the newest snapshots of the instances and volumes, as far as the bounds allow,
// because a rollback needs its snapshot on the same node.
func (g *closure) addSnapshots(move string, bytes int) {
	var found []cluster.Snapshot
	for _, id := range slices.Concat(idsOf(state.Instances, g.instances), idsOf(state.Instances, g.unplaced), idsOf(state.Volumes, g.volumes)) {
		for s := range state.Snapshots.By(g.r, state.ByOriginal, id) {
			other, moving := state.MoveOf(g.r, s.ID)
			if s.Tenant == g.tenant && s.Node == g.from && s.State == cluster.CopyReady && (!moving || other.ID == move) && g.visit(s.ID) {
				found = append(found, s)
			}
		}
	}
	sorting.Sort(found, func(a, b cluster.Snapshot) int { return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.ID, b.ID)) })
	for k, s := range found {
		if bytes += jsonBytes(s); k == maxSnapshots || g.rows() == maxRows || bytes > maxBytes {
			g.staying = len(found) - k
			return
		}
		g.snapshots = append(g.snapshots, s)
	}
}
