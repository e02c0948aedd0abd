package reconciler

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// assignFaults gives each standing fault to a node, and decides which of them fail over. Nothing
// fails over unless a node without such a fault can take the work. Broken tunnels do not if that
// would set more than half of the nodes aside, because then the fault is in the network as a whole.
func (r *Reconciler) assignFaults(view store.Reader, standing map[faultKey]cluster.Fault, recorded map[string][]cluster.Fault, now time.Time) map[string][]cluster.Fault {
	wanted := map[string][]cluster.Fault{}
	if len(standing) == 0 {
		return wanted
	}
	unfit := map[string]bool{}
	var tunnels []faultKey
	for key, f := range standing {
		if key.peer != "" {
			tunnels = append(tunnels, key)
			continue
		}
		wanted[key.node] = append(wanted[key.node], f)
		unfit[key.node] = unfit[key.node] || failsOver(f.Cause)
	}
	owners := blame(tunnels, func(id string) stake { return stakeOf(view, id, unfit[id], r.setAside[id]) })
	blamed := map[string]bool{}
	for key, owner := range owners {
		f := standing[key]
		if f.Peer = key.peer; owner == key.peer {
			f.Peer = key.node
		}
		wanted[owner], unfit[owner], blamed[owner] = append(wanted[owner], f), true, true
	}
	present, refuge := 0, false
	for id, n := range r.nodes {
		if n.state != cluster.NodeMissing {
			present, refuge = present+1, refuge || n.heard && !n.evacuated && !unfit[id]
		}
	}
	for id, faults := range wanted {
		for k := range faults {
			f := &faults[k]
			f.Failover = noTime
			if at := slices.IndexFunc(recorded[id], func(old cluster.Fault) bool { return keyOf(id, old) == keyOf(id, *f) }); at >= 0 {
				f.Failover = recorded[id][at].Failover
			}
			switch {
			case f.Peer != "" && 2*len(blamed) > present:
				f.Failover = noTime
			case !f.FailsOver() && failsOver(f.Cause) && refuge && now.Sub(f.Since) >= r.timing.failoverDelay():
				f.Failover = now.UTC().Round(0)
			}
		}
		sorting.Sort(faults, worstFirst)
		wanted[id] = faults[:min(len(faults), state.MaxFaults)]
	}
	return wanted
}

// faultOrder lists the causes that trigger a failover, most severe first. A disk fault ranks above
// an engine fault, because it is often the cause of that.
var faultOrder = []cluster.Cause{cluster.CauseDisk, cluster.CauseEngine, cluster.CauseTunnel, cluster.CauseMTU}

func failsOver(cause cluster.Cause) bool { return slices.Contains(faultOrder, cause) }

func worstFirst(a, b cluster.Fault) int {
	rank := func(f cluster.Fault) uint { return uint(slices.Index(faultOrder, f.Cause)) } // others come last
	return cmp.Or(trueFirst(a.FailsOver(), b.FailsOver()), cmp.Compare(rank(a), rank(b)),
		cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Peer, b.Peer))
}

// stake is what setting a node aside would cost.
type stake struct {
	unfit    bool // its disk or engine sets it aside anyway
	setAside bool // at present
	anchored int  // instances that no other node can take over
	cncis    int  // a stand-in changes the address of published ports
	others   int
}

func stakeOf(view store.Reader, node string, unfit, setAside bool) stake {
	s := stake{unfit: unfit, setAside: setAside}
	for i := range state.Instances.By(view, state.ByNode, node) {
		switch service := state.Services.Peek(view, i.Service); {
		case i.Desired != cluster.WantActive || state.Ended(i.State):
		case i.IsCNCI():
			s.cncis++
		case i.Job == "" && (service == nil || service.Lost() == cluster.WaitForLost || state.DataAtStake(i) != ""):
			s.anchored++
		default:
			s.others++
		}
	}
	return s
}

// compare puts the node first that should rather be set aside. One that is set aside stays so,
// unless only it has anchored instances.
func (a stake) compare(b stake) int {
	return cmp.Or(trueFirst(a.anchored == 0, b.anchored == 0), trueFirst(a.unfit, b.unfit), trueFirst(a.setAside, b.setAside),
		a.anchored-b.anchored, a.cncis-b.cncis, a.others-b.others)
}

// blame gives each broken tunnel to one of its ends, so that few nodes get any: first to the node
// with the most broken tunnels, and among equals to the one with the lowest stake.
func blame(tunnels []faultKey, stakeOf func(node string) stake) map[faultKey]string {
	open, stakes := map[string]map[faultKey]bool{}, map[string]stake{}
	for _, key := range tunnels {
		for _, id := range key.ends() {
			if open[id] == nil {
				open[id], stakes[id] = map[faultKey]bool{}, stakeOf(id)
			}
			open[id][key] = true
		}
	}
	nodes, owners := slices.Sorted(maps.Keys(open)), map[faultKey]string{}
	for len(owners) < len(tunnels) {
		owner := slices.MinFunc(nodes, func(a, b string) int { return cmp.Or(len(open[b])-len(open[a]), stakes[a].compare(stakes[b])) })
		for key := range open[owner] {
			owners[key] = owner
			delete(open[key.node], key)
			delete(open[key.peer], key)
		}
	}
	return owners
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
