package survival

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

const (
	restartTime = 15 * time.Second // to notice a death, and after the grace period to fence and start
	standInTime = 15 * time.Second // from the death of a CNCI until its stand-in serves
)

// outage is what happens to a service or an instance after the death of one node.
type outage struct {
	kind     cluster.Outage
	downtime time.Duration
	reason   string
	remedies []cluster.Remedy
}

func lasting(reason string, remedies ...cluster.Remedy) outage {
	return outage{kind: cluster.OutageLasting, reason: reason, remedies: remedies}
}

func byLength(a, b outage) int {
	order := []cluster.Outage{cluster.OutageNone, cluster.OutageBrief, cluster.OutageLasting}
	return cmp.Or(slices.Index(order, a.kind)-slices.Index(order, b.kind), cmp.Compare(a.downtime, b.downtime))
}

// all combines outages that happen together: the first of the longest, with the remedies of all.
func all(outages ...outage) outage {
	worst := slices.MaxFunc(outages, byLength)
	worst.remedies = nil
	for _, o := range outages {
		if o.kind == worst.kind {
			worst.remedies = append(worst.remedies, o.remedies...)
		}
	}
	return worst
}

// worstOutage tries the death of each node that runs one of a service's instances.
func (f *Forecast) worstOutage(instances []cluster.Instance) outage {
	first, serving := map[string]cluster.Instance{}, map[string]bool{} // by node
	for _, i := range instances {
		restore, _ := state.RestoreOf(f.r, i)
		restarts := i.Member.Restarting || slices.Contains(restore.Resume, i.ID)
		if i.Node == "" || i.Retired || (i.Desired != cluster.WantActive || state.Ended(i.State)) && !restarts {
			continue
		}
		if _, known := first[i.Node]; !known {
			first[i.Node] = i
		}
		if n, _ := state.Nodes.Get(f.r, i.Node); state.Runs(i) && i.Ready() && n.State != cluster.NodeMissing {
			serving[i.Node] = true
		}
	}
	if len(first) == 0 {
		return outage{kind: cluster.OutageNone, reason: "it is not running now"}
	}
	var outages []outage
	for _, node := range slices.Sorted(maps.Keys(first)) {
		switch i := first[node]; {
		case len(serving) > 1 || len(serving) == 1 && !serving[node]:
			outages = append(outages, outage{kind: cluster.OutageNone, reason: "its instances on other nodes keep serving"}, f.gateway(i))
		case state.Nodes.Len(f.r) == 1:
			outages = append(outages, lasting("there is no other node", advise("Ask an operator to add nodes")))
		default:
			outages = append(outages, f.restart(i), f.control(node), f.gateway(i))
		}
	}
	return all(outages...)
}

// control returns a lasting outage if the cluster could not react to a node's death, and otherwise
// the zero outage.
func (f *Forecast) control(node string) outage {
	voters, left := 0, 0
	for c := range state.Controllers.All(f.r) {
		if c.Role != cluster.ControllerVoter {
			continue
		}
		if voters++; c.Node != node && c.MemberRuns() {
			left++
		}
	}
	three := advise("Ask an operator to keep three controllers running")
	switch {
	case voters <= 1 && node == f.LoneNode, voters == 1 && left == 0:
		return lasting("the only controller is on the same node", three)
	case voters > 1 && left <= voters/2:
		return lasting("the controllers would lose their majority", three)
	case state.MostNodesMissingWithout(f.r, node):
		return lasting("more than half of the nodes would be missing", advise("Ask an operator to bring the missing nodes back"))
	}
	return outage{}
}

// gateway returns the outage of an instance's subnet if its CNCI dies with the instance's node.
func (f *Forecast) gateway(i cluster.Instance) outage {
	subnet, _ := state.Subnets.Get(f.r, i.Subnet)
	cnci, found := state.ServingCNCI(f.r, subnet)
	if !found || cnci.Node != i.Node {
		return outage{}
	}
	const shared = "its subnet's gateway shares a node with it, and "
	if o := f.control(i.Node); o.kind != "" {
		return lasting(shared+o.reason, o.remedies...)
	}
	taken := append(state.TakenNodes(f.r, cnci), i.Node)
	for n := range state.NodesForCNCIs(f.r) {
		if !slices.Contains(taken, n.ID) && cnci.Resources().Fits(f.roomOn(n)) {
			return outage{kind: cluster.OutageBrief, downtime: standInTime, reason: shared + "must restart on another one"}
		}
	}
	return lasting(shared+"no other node can take that", advise("Ask an operator for another network node with room"))
}

// restart says whether an instance would fail over or be replaced, given a working controller.
func (f *Forecast) restart(i cluster.Instance) outage {
	failover := state.FailoverOf(f.r, i)
	s := state.Services.Peek(f.r, i.Service)
	o := outage{kind: cluster.OutageBrief, downtime: f.NodeGrace + restartTime}
	named := func(v cluster.VolumeSpec) bool { return v.Volume != "" }
	switch {
	case i.Job != "":
		return lasting("the instance of a job runs at most once")
	case failover.Possible():
		o.reason = "it restarts on another node"
	case s == nil || !service.Replaces(*s, i) || failover.Hindrance == state.OnRequiredNode || failover.Hindrance == state.OnGrant:
		return f.hindered(failover, s)
	case len(failover.Group) > 1 || slices.ContainsFunc(i.Spec.Volumes, named): // they tie a replacement to the node
		return f.hindered(failover, s)
	case state.DataAtStake(i) != "" || slices.ContainsFunc(i.Spec.Volumes, state.PerNumber):
		o.reason = "on_lost: replace starts a new instance on another node, without this one's data"
	default:
		o.reason = "a new instance starts on another node"
		if s.Spec.Count == 1 {
			o.remedies = []cluster.Remedy{{Advice: "If the program can run twice, add an instance", Command: fmt.Sprintf("ciao scale %s 2", s.Name)}}
		}
	}
	if why := failover.NoTarget(f.r, f.Overcommit); why != "" {
		return lasting(why, advise("Ask an operator for another node that suits it"))
	}
	if why := lostnode.Obstacle(f.r, f.Overcommit, i); failover.Possible() && why != "" {
		if state.Restored(f.r) {
			return lasting(why, advise("Ask an operator to check the restored store, and to settle it"))
		}
		return lasting(why)
	}
	makeRoom := advise("Lower its requirements, or ask an operator for more room")
	if !failover.Fits(f.r, f.Overcommit, f.roomOn) {
		return lasting("no other node has room for it now", makeRoom)
	}
	if kept, firm := state.PreferredArchitecture(f.r, f.Overcommit, i); firm &&
		!failover.Fits(f.r, f.Overcommit, f.roomExcept(func(n cluster.Node) bool { return !kept.Allows(n.Architecture) })) {
		return lasting(fmt.Sprintf("no other %s node has room for it now", kept), makeRoom)
	}
	if !failover.Fits(f.r, f.Overcommit, f.roomExcept(state.Unproven(f.r, failover.Group))) {
		return lasting("only nodes of another architecture could take it, and its image may not exist for them",
			advise("Ask an operator for room on another %s node", state.NodeArchitecture(f.r, i.Node)))
	}
	if f.isContested(i) {
		return lasting("the other nodes lack room for all of the tenant's instances that would move, so it may get none", makeRoom)
	}
	return o
}

// hindered explains why an instance waits for its node. s is its service, or nil.
func (f *Forecast) hindered(failover state.Failover, s *cluster.Service) outage {
	i, reason := failover.Group[0], failover.Reason
	culprit := failover.Group[max(0, slices.IndexFunc(failover.Group, func(m cluster.Instance) bool { return m.Name == failover.Instance }))]
	if culprit.ID != i.ID {
		reason = "it must share a node with " + culprit.Name + ", and " + reason
	}
	switch h := failover.Hindrance; {
	case h == state.OnLocalVolume:
		v, _ := state.PeekVolume(f.r, i.Tenant, failover.Volume)
		if !f.Ceph {
			reason = "volume " + failover.Volume + " is on that node"
		}
		return lasting(reason, f.moveVolume(v))
	case h == state.OnLocalData:
		return lasting(reason, f.moveOwnData(culprit))
	case h == state.OnRequiredNode:
		return lasting(reason, advise("Select the nodes of %s by labels, instead of requirements.node or requirements.hostname", culprit.Name))
	case h == state.OnGrant:
		return lasting(reason, advise("If another node has the same files or device, ask an operator to add it to the grant"))
	case h == state.WritesGrant && state.HasCephFiles(f.r, culprit.ID):
		return lasting(reason, advise("Set restart: any-node in the workload of %s, if two copies may write to its host mounts at once", culprit.Name))
	case h == state.WritesGrant && s != nil:
		return lasting(reason, advise("Set on_lost: replace, if two copies may write to its host mounts at once"))
	case h == state.ToldToWait:
		return lasting(reason, advise("Remove on_lost: wait, unless the program must never run twice"))
	case culprit.Kind == cluster.KindVM:
		return lasting(reason, advise("Set restart: any-node in the workload of %s", culprit.Name))
	case s == nil:
		return lasting("nothing restarts it on another node", advise("Run it as a service"))
	case i.Spec.Requirements.Together != "":
		return lasting("requirements.together keeps it with its group", advise("Remove requirements.together, if it can run apart from that group"))
	case i.Spec.UsesGrants() && !slices.ContainsFunc(i.Spec.Volumes, func(v cluster.VolumeSpec) bool { return !v.ReadOnly }):
		return lasting("a service with grants waits for its node by default", advise("Set on_lost: replace, if it may run twice for a while"))
	}
	return lasting("a service with volumes waits for its node by default", advise("Set on_lost: replace, if it can start with empty volumes"))
}

func (f *Forecast) roomOn(n cluster.Node) cluster.Resources {
	room, known := f.room[n.ID]
	if !known {
		room = state.RoomBeside(f.r, f.Overcommit, n, "")
		f.room[n.ID] = room
	}
	return room
}

// roomExcept is roomOn, but finds no room on the excluded nodes.
func (f *Forecast) roomExcept(excluded func(cluster.Node) bool) func(cluster.Node) cluster.Resources {
	return func(n cluster.Node) cluster.Resources {
		if excluded(n) {
			return cluster.Resources{}
		}
		return f.roomOn(n)
	}
}

// isContested reports whether the tenant's instances that would leave an instance's node need more
// than all other nodes have free. It ignores other tenants, about which it must reveal nothing.
func (f *Forecast) isContested(i cluster.Instance) bool {
	key := [2]string{i.Tenant, i.Node}
	if contested, known := f.contested[key]; known {
		return contested
	}
	var needed, free cluster.Resources
	var leaving []cluster.Instance
	for other := range state.Instances.By(f.r, state.ByNode, i.Node) {
		if other.Tenant != i.Tenant || !state.Runs(other) {
			continue
		}
		if s := state.Services.Peek(f.r, other.Service); s != nil && service.Replaces(*s, other) || state.FailoverOf(f.r, other).Possible() {
			needed, leaving = needed.Add(other.Resources()), append(leaving, other)
		}
	}
	// Another architecture counts only if it can run all of them.
	own, roomOn := state.NodeArchitecture(f.r, i.Node), f.roomExcept(state.Unproven(f.r, leaving))
	tied := slices.ContainsFunc(leaving, func(other cluster.Instance) bool { return state.ArchitectureOf(f.r, other) != "" })
	for n := range state.Nodes.All(f.r) {
		if needed.Fits(free) {
			break
		}
		if n.ID != i.Node && state.TakesInstances(n) && (!tied || own.Allows(n.Architecture)) {
			free = free.Add(roomOn(n))
		}
	}
	f.contested[key] = !needed.Fits(free)
	return f.contested[key]
}
