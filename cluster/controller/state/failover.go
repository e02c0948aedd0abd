package state

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Hindrance is why an instance would not fail over.
type Hindrance string

// Hindrances.
const (
	// it lacks `restart: any-node`, and is not tied to a service with a file system in Ceph
	NotAsked       Hindrance = "not-asked"
	ToldToWait     Hindrance = "wait" // a service has on_lost: wait
	OnLocalVolume  Hindrance = "local-volume"
	OnLocalData    Hindrance = "local-data" // a root disk, or VOLUME directories
	OnRequiredNode Hindrance = "required-node"
	OnGrant        Hindrance = "grant" // no other node has its grants
	// it may go on writing to a host mount, which nothing fences
	WritesGrant Hindrance = "writes-grant"
)

// Failover says whether an instance would restart on another node, with its data, if its own died.
type Failover struct {
	// Group is the instance, followed by those that must share its node. All or none of them move.
	Group []cluster.Instance
	// Wanted says that a member asks for a failover, and should be running or must release its
	// volumes. It ignores any Hindrance.
	Wanted bool

	Hindrance Hindrance // empty if it would fail over
	Reason    string    // the same as a clause
	Instance  string    // name of the member that has the hindrance
	Volume    string    // with OnLocalVolume: its name
}

// Possible reports whether the group would fail over, given a suitable node.
func (f Failover) Possible() bool { return f.Hindrance == "" }

// FailoverOf applies the rules of failover to an instance, whatever the state of its node. It adds
// no operation to a transaction.
func FailoverOf(r store.Reader, i cluster.Instance) (f Failover) {
	f.Group = moversWith(r, i)
	asked := false
	for _, member := range f.Group {
		if asksForFailover(r, member) {
			asked, f.Wanted = true, f.Wanted || shouldRun(r, member) || blocksVolumes(r, member)
		}
		if f.Possible() {
			f.check(r, member)
		}
	}
	if f.Possible() && !asked {
		f.Hindrance, f.Instance, f.Reason = NotAsked, i.Name, "its workload does not have restart: any-node"
	}
	return f
}

// asksForFailover is false for an instance that runs once, which no failover starts again.
func asksForFailover(r store.Reader, i cluster.Instance) bool {
	if i.Spec.Restart == cluster.RestartAnyNode {
		return i.Job == "" && !isOneOff(i)
	}
	s, managed := managingService(r, i)
	return (managed || s.Deleting) && s.Spec.OnLost != cluster.WaitForLost && HasCephFiles(r, i.ID)
}

// shouldRun includes a container or process that its service is restarting or replacing, because
// the service cannot go on while the old node has the volumes.
func shouldRun(r store.Reader, i cluster.Instance) bool {
	leaving := i.Retired || i.Desired == cluster.WantDeleted
	if s, managed := managingService(r, i); managed && i.Kind != cluster.KindVM && (leaving || i.Member.Restarting) {
		return s.Spec.Count > 0
	}
	return wantedRunning(i) && !leaving
}

// blocksVolumes reports whether the deletion of a container or process, or its stop for a rollback,
// would keep its volumes in Ceph from their next user until its node returns.
func blocksVolumes(r store.Reader, i cluster.Instance) bool {
	return (i.Retired || i.Desired == cluster.WantDeleted || AwaitsRollback(r, i)) && HasCephFiles(r, i.ID)
}

// AwaitsRollback reports whether a container or process is part of a rollback that waits for its
// instances to stop, and can then run on any node.
func AwaitsRollback(r store.Reader, i cluster.Instance) bool {
	restore, _ := RestoreOf(r, i)
	local := func(p cluster.Part) bool { return p.Storage != cluster.StorageCeph }
	return i.Kind != cluster.KindVM && restore.State == cluster.CopyPending && restore.Node == "" && !slices.ContainsFunc(restore.Parts, local)
}

// Scratch reports whether a volume is a local file system that a failover creates anew.
func Scratch(v cluster.Volume) bool {
	return v.Ephemeral && !v.Shared() && v.Content == cluster.ContentFiles && v.Source == ""
}

// check records the first hindrance of a member.
func (f *Failover) check(r store.Reader, i cluster.Instance) {
	hinder := func(h Hindrance, format string, arguments ...any) {
		if f.Possible() {
			f.Hindrance, f.Instance, f.Reason = h, i.Name, fmt.Sprintf(format, arguments...)
		}
	}
	if names := grantsOnlyOn(r, i, f.Group[0].Node); len(names) > 0 {
		hinder(OnGrant, "%s", usesOnlyHere(i, names))
	}
	for v := range Volumes.By(r, ByInstance, i.ID) {
		switch {
		case Scratch(v) && (v.Image == nil || peek(r, Images, v.Image.ID).State == cluster.ImageActive):
		case !v.Shared() && f.Possible():
			f.Volume = VolumeName(v)
			hinder(OnLocalVolume, "volume %s is not in Ceph", f.Volume)
		case AwaitsCopy(v, i):
			hinder(OnLocalData, "the new volume %s has yet to get the files of %s", VolumeName(v), i.Name)
		}
	}
	if data := DataOutsideVolumes(i); data != "" {
		hinder(OnLocalData, "the %s of %s is on its node", data, i.Name)
	}
	s, managed := managingService(r, i)
	switch needs := i.Spec.Requirements; {
	case needs.Node != "" || needs.Hostname != "":
		hinder(OnRequiredNode, "instance %s requires its node", i.Name)
	case i.Spec.Restart == cluster.RestartAnyNode:
	case i.Kind == cluster.KindVM:
		hinder(NotAsked, "VM %s does not have restart: any-node", i.Name)
	case managed && s.Spec.OnLost == cluster.WaitForLost:
		hinder(ToldToWait, "service %s has on_lost: wait", s.Name)
	case i.Spec.WritesHostMounts() && s.Spec.OnLost != cluster.ReplaceLost:
		hinder(WritesGrant, "%s could go on writing to a host mount while its node is cut off", i.Name)
	}
}

// NoTarget says why no other node suits the group; empty if one does. It ignores how full the nodes
// are, because the group can wait for room.
func (f Failover) NoTarget(r store.Reader, overcommit cluster.Overcommit) string {
	starting := f.starting(r)
	obstacle := placementObstacles(r, overcommit, starting)
	if len(starting) > 1 { // unlike a single instance, a group cannot leave a node that refuses an image
		obstacle = onlyProven(r, starting, "", obstacle)
	}
	switch why, none := unsuitable(r, f.Group[0].Node, obstacle); {
	case !none:
		return ""
	case why == "":
		return "there is no other node"
	default:
		return "no other node is suitable: " + why
	}
}

// starting returns the members that would start on the other node.
func (f Failover) starting(r store.Reader) []cluster.Instance {
	return slices.DeleteFunc(slices.Clone(f.Group), func(i cluster.Instance) bool {
		return i.ID != f.Group[0].ID && (i.Spec.OnExit == cluster.RunOnce || !shouldRun(r, i))
	})
}

// Fits reports whether another node suits the group and has room for it now.
func (f Failover) Fits(r store.Reader, overcommit cluster.Overcommit, roomOn func(cluster.Node) cluster.Resources) bool {
	var needed cluster.Resources
	starting := f.starting(r)
	for _, i := range starting {
		needed = needed.Add(i.Spec.Requirements.Resources())
	}
	obstacle := placementObstacles(r, overcommit, starting)
	for n := range Nodes.All(r) {
		if n.ID != f.Group[0].Node && TakesInstances(n) && obstacle(n) == "" && needed.Fits(roomOn(n)) {
			return true
		}
	}
	return false
}

// CutOffFromCeph reports whether a connected node has mounts that hang because it cannot reach
// Ceph.
func CutOffFromCeph(n cluster.Node) bool {
	return n.State != cluster.NodeMissing && slices.ContainsFunc(n.Faults, func(f cluster.Fault) bool { return f.Cause == cluster.CauseStorage })
}

// EngineFailed reports whether a connected node is set aside because its container engine is dead.
func EngineFailed(n cluster.Node) bool {
	return n.State != cluster.NodeMissing && slices.ContainsFunc(n.Faults, func(f cluster.Fault) bool {
		return f.Cause == cluster.CauseEngine && f.Kind == cluster.KindContainer && f.FailsOver()
	})
}
