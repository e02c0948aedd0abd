package move

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
)

// checkSource refuses a node that cannot send.
func checkSource(r store.Reader, id string) error {
	switch n, err := state.Nodes.Get(r, id); {
	case err != nil || n.State == cluster.NodeMissing:
		return state.Conflictf("the data is on node %s, which is not connected; try again when it is back", nodeName(r, id))
	case !slices.Contains(n.Features, cluster.FeatureMoves):
		return state.Conflictf("the data is on node %s, which does not support moves; upgrade ciao there", state.NodeName(n))
	}
	return nil
}

// targets finds and validates the target node of a move, using the scheduler's filters.
type targets struct {
	r        store.Reader
	set      moveSet
	source   cluster.Node
	members  []cluster.Instance // whose requirements count
	rules    placement.Move
	needed   cluster.Resources
	incoming map[string][]cluster.Instance // of other moves, by their target
	promised map[string]int64              // MiB of those moves' volumes

	statistics func(node string) (cluster.NodeStatistics, bool) // nil until an attempt begins
}

func newTargets(r store.Reader, overcommit cluster.Overcommit, c moveSet, move string) *targets {
	t := &targets{r: r, set: c, incoming: map[string][]cluster.Instance{}, promised: map[string]int64{}}
	t.source, _ = state.Nodes.Get(r, c.from)
	t.members = slices.Concat(c.instances, c.unplaced, c.claimants)
	t.rules = placement.Move{Overcommit: cmp.Or(overcommit, cluster.DefaultOvercommit()), Nodes: state.Nodes.All(r), Crowded: t.crowded}
	for _, i := range t.members {
		request := state.PlacementRequest(r, i, state.Company{})
		request.Node, request.Resources = i.Spec.Requirements.Node, cluster.Resources{}
		t.rules.Requests = append(t.rules.Requests, request)
		if i.Node != "" || i.State == cluster.Pending {
			t.needed = t.needed.Add(i.Resources())
		}
	}
	for other := range state.UnfinishedMoves(r) {
		if other.ID == move || other.Converts() || other.Phase == cluster.MoveCommitted {
			continue
		}
		for _, id := range other.Instances {
			i, _ := state.PeekInstance(r, id)
			t.incoming[other.To] = append(t.incoming[other.To], i)
		}
		for _, id := range other.Volumes {
			v, _ := state.PeekVolume(r, other.Tenant, id)
			t.promised[other.To] += v.SizeMiB
		}
	}
	return t
}

func (t *targets) crowded(k int, node string) bool {
	i := t.members[k]
	return i.ID != "" && (state.Crowded(t.r, i, node) || slices.ContainsFunc(t.incoming[node], func(other cluster.Instance) bool {
		return other.Tenant == i.Tenant && other.Spec.Requirements.Spread == i.Spec.Requirements.Spread
	}))
}

// resolve returns the move's target if that suits, or else another one if the cluster may choose.
func (t *targets) resolve(m cluster.Move) (string, error) {
	if err := t.checkPins(m); err != nil {
		return m.To, cluster.WithCause(err, cluster.CauseNoNode)
	}
	if m.To != "" && !slices.Contains(m.Refused, m.To) {
		if err := t.check(m.To, true); !m.Chosen || err == nil && t.diskPressure(m.To) == diskAmple {
			return m.To, err
		}
	}
	chosen, err := t.choose(m.Refused)
	return cmp.Or(chosen, m.To), err
}

// checkPins refuses a move if a requirement or a grant pins an instance, service or job to the
// source, or keeps it from the target that the user has named.
func (t *targets) checkPins(m cluster.Move) error {
	if n := state.Nodes.Peek(t.r, m.To); n != nil && !m.Chosen {
		if why := state.WhyGrantsExclude(t.r, t.members, *n); why != "" {
			return state.Conflictf("%s", why)
		}
	}
	if why := state.WhyGrantsKeep(t.r, t.members, m.From); why != "" {
		return state.Conflictf("%s", why)
	}
	for _, i := range t.members {
		needs, name := i.Spec.Requirements, i.Name
		if i.ID != "" {
			name = "instance " + name
		}
		if needs.Node == m.From || needs.Hostname != "" && strings.EqualFold(needs.Hostname, t.source.Hostname) {
			remedy := "remove node and hostname from the requirements of its service or job"
			if i.ID != "" && i.Service == "" && i.Job == "" { // its workload cannot change
				remedy = "stop it, take a snapshot, move that with `ciao move --snapshot`, and use `ciao create instance --from`"
			} else if t.source.Evacuated { // an update cannot replace it there
				remedy = "run `ciao uncordon " + state.NodeName(t.source) + "`, " + remedy + ", and evacuate again"
			}
			return state.Conflictf("%s requires node %s; to move it, %s", name, state.NodeName(t.source), remedy)
		}
	}
	return nil
}

// check returns an error if a node cannot be the target. Unless room is set, it ignores free
// capacity, because the target's own reservation for the move can make it full.
func (t *targets) check(id string, room bool) error {
	n, err := state.Nodes.Get(t.r, id)
	name := state.NodeName(n)
	switch {
	case err != nil:
		return state.NoSuch("node", id)
	case id == t.set.from:
		return state.Conflictf("%s is already on node %s; name another node", t.set.name, name)
	case n.State == cluster.NodeMissing:
		return state.Conflictf("node %s is not connected; try again when it is back, or name another node", name)
	case n.Evacuated || n.State == cluster.NodeMaintenance:
		return state.Conflictf("node %s is in maintenance; run `ciao uncordon %[1]s`, or name another node", name)
	case !slices.Contains(n.Features, cluster.FeatureMoves):
		return state.Conflictf("node %s does not support moves; upgrade ciao there, or name another node", name)
	}
	if why := t.unsuitable(n); why != "" {
		return state.Conflictf("%s cannot go to node %s, which is %s; name another node, or omit --to", t.set.name, name, why)
	}
	if !room {
		return nil
	}
	if lacks := t.lacking(n); lacks != "" {
		return fmt.Errorf("%w: node %s has no room for %s: %s; free some there, or name another node", cluster.ErrNoCapacity, name, t.set.name, lacks)
	}
	return nil
}

// unsuitable says in a few words why a node could not be the target even if it were empty.
func (t *targets) unsuitable(n cluster.Node) string {
	inCeph := func(p cluster.Part) bool { return p.Storage == cluster.StorageCeph }
	disk := func(v cluster.Volume) bool { return v.Content == cluster.ContentDisk }
	switch {
	case n.State == cluster.NodeMissing:
		return "not connected"
	case n.Evacuated || n.State == cluster.NodeMaintenance:
		return "in maintenance"
	case !slices.Contains(n.Roles, cluster.Compute):
		return "without the compute role"
	case !slices.Contains(n.Features, cluster.FeatureMoves):
		return "with too old a version of ciao"
	case n.Impaired, n.SetAside():
		return "impaired"
	case !addressOf(n, t.source).IsValid():
		return "without a known address"
	case slices.ContainsFunc(t.set.volumes, disk) && !slices.Contains(n.Kinds, cluster.KindVM):
		return "unable to run VMs"
	case !n.Reaches(cluster.StorageCeph) && slices.ContainsFunc(t.set.snapshots, func(s cluster.Snapshot) bool { return slices.ContainsFunc(s.Parts, inCeph) }):
		return "without access to the storage of its snapshots"
	}
	for _, s := range t.set.snapshots { // a VM is restored on the node of its snapshot
		if i := s.Subject.Instance; i != nil && i.Kind == cluster.KindVM && len(t.members) == 0 && i.Architecture.OrDefault() != n.Architecture.OrDefault() {
			return "of another architecture"
		}
	}
	return t.rules.Obstacle(n)
}

// addressOf is the address at which the source reaches a node; invalid if none is known.
func addressOf(n, source cluster.Node) netip.Addr {
	for _, own := range source.Underlay {
		if address := state.AddressFor(own, n.Underlay); address.IsValid() {
			return address
		}
	}
	for _, address := range slices.Concat(n.Underlay, n.Addresses) {
		if !slices.Contains(source.Addresses, address) || slices.Equal(source.Addresses, n.Addresses) { // not that of Docker's bridge
			return address
		}
	}
	return netip.Addr{}
}

// taken returns the resources reserved on a node, including those of incoming moves.
func (t *targets) taken(node string) (sum cluster.Resources) {
	for i := range state.Instances.By(t.r, state.ByNode, node) {
		if i.State != cluster.Failed {
			sum = sum.Add(i.Resources())
		}
	}
	for _, i := range t.incoming[node] {
		sum = sum.Add(i.Resources())
	}
	return sum
}

// lacking names the resource that a node has too little of. Only the node knows its free bytes, so
// it checks those itself.
func (t *targets) lacking(n cluster.Node) string {
	free := t.rules.Overcommit.Of(n.Capacity).Sub(t.taken(n.ID)).Max(cluster.Resources{})
	switch {
	case t.needed.MemoryMiB > free.MemoryMiB:
		return fmt.Sprintf("it needs %d MiB of memory, and %d MiB are free", t.needed.MemoryMiB, free.MemoryMiB)
	case t.needed.CPU > free.CPU:
		return fmt.Sprintf("it needs %s vCPUs, and %s are free", t.needed.CPU, free.CPU)
	case t.needed.DiskMiB > free.DiskMiB:
		return fmt.Sprintf("it needs %d MiB of disk, and %d MiB are free", t.needed.DiskMiB, free.DiskMiB)
	case n.State == cluster.NodeFull && t.needed != cluster.Resources{}:
		return cmp.Or(n.Reason, "the node is full")
	}
	return ""
}

// choose returns the best node that is not among the refused ones.
func (t *targets) choose(refused []string) (string, error) {
	const noRoom = "without enough room"
	var chosen string
	var best []float64
	var reasons []string
	counts := map[string]int{}
	for n := range state.Nodes.All(t.r) {
		if n.ID == t.set.from {
			continue
		}
		why := t.unsuitable(n)
		switch {
		case why != "":
		case slices.Contains(refused, n.ID):
			why = "already tried"
		case t.lacking(n) != "":
			why = noRoom
		default:
			if rank := t.rank(n); chosen == "" || slices.Compare(rank, best) < 0 {
				chosen, best = n.ID, rank
			}
			continue
		}
		if counts[why]++; counts[why] == 1 {
			reasons = append(reasons, why)
		}
	}
	if chosen != "" {
		return chosen, nil
	}
	for k, why := range reasons {
		reasons[k] = fmt.Sprintf("%d %s", counts[why], why)
	}
	class, why := cluster.ErrConflict, cmp.Or(strings.Join(reasons, ", "), "there is no other node")
	if counts[noRoom] > 0 {
		class = cluster.ErrNoCapacity
	}
	err := fmt.Errorf("%w: no node can take %s: %s; add a node, or make one suitable", class, t.set.name, why)
	return "", state.Final(cluster.WithCause(err, cluster.CauseNoNode))
}

// rank returns the sort key of a suitable node; lower is better. Nodes of the source's architecture
// come first, because data may not be portable. They are then compared by disk pressure, by their
// number of instances of the services being moved, and finally by their highest utilization of
// memory, CPU or disk after the move.
func (t *targets) rank(n cluster.Node) []float64 {
	peers := 0
	for _, other := range slices.AppendSeq(slices.Clone(t.incoming[n.ID]), state.Instances.By(t.r, state.ByNode, n.ID)) {
		if other.Service != "" && slices.ContainsFunc(t.set.instances, func(i cluster.Instance) bool { return i.Service == other.Service }) {
			peers++
		}
	}
	limit, taken := t.rules.Overcommit.Of(n.Capacity), t.taken(n.ID).Add(t.needed)
	taken.DiskMiB += t.promised[n.ID]
	for _, v := range slices.AppendSeq(slices.Clone(t.set.volumes), state.Volumes.By(t.r, state.ByNode, n.ID)) {
		taken.DiskMiB += v.SizeMiB
	}
	foreign := 0.0
	if n.Architecture.OrDefault() != t.source.Architecture.OrDefault() {
		foreign = 1
	}
	return []float64{foreign, t.diskPressure(n.ID), float64(peers), max(share(taken.MemoryMiB, limit.MemoryMiB), share(taken.CPU, limit.CPU), share(taken.DiskMiB, limit.DiskMiB))}
}

// Levels of disk pressure.
const (
	diskAmple   = iota // or not measured
	diskFilling        // the node's tenants are being warned
	diskSlow
	diskShort // after the move, the node would be short of space, and might stop instances
)

// diskPressure rates a target by its latest sample.
func (t *targets) diskPressure(node string) float64 {
	if t.statistics == nil {
		return diskAmple
	}
	source, _ := t.statistics(t.set.from)
	target, _ := t.statistics(node)
	free := target.Disk.AvailableMiB
	for _, v := range t.set.volumes {
		free -= source.Space.Volumes[v.ID].UsedMiB
	}
	for _, i := range t.set.instances {
		free -= source.Space.Instances[i.ID].CopiedMiB
	}
	if total := target.Disk.TotalMiB; total > 0 && free < min(total/6, 4<<10) { // as in launcher/space
		return diskShort
	}
	if n, _ := state.Nodes.Get(t.r, node); slices.ContainsFunc(n.Faults, func(f cluster.Fault) bool { return f.Cause == cluster.CauseSlowDisk }) {
		return diskSlow
	}
	for _, uses := range []map[string]cluster.DataUse{target.Space.Volumes, target.Space.Instances} {
		for _, use := range uses {
			if use.Filling { // it may be on another disk than the sampled one
				return diskFilling
			}
		}
	}
	return diskAmple
}

func share[T ~int64](taken, limit T) float64 {
	if limit <= 0 {
		return 0
	}
	return float64(taken) / float64(limit)
}

// refuses reports whether the target has rejected a move that another node may accept. It checks
// images and the new QEMU of a VM while the copy runs, and everything else before.
func refuses(phase cluster.MovePhase, err error) bool {
	cause := cluster.CauseOf(err)
	return cause == cluster.CauseNoNode || cause == cluster.CauseNotLive || phase == cluster.MovePending && errors.Is(err, cluster.ErrNoCapacity)
}
