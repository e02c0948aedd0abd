package notify

import (
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// A broken node causes entries of many kinds over several minutes, and so does its return. They
// form one outage, which gets one message when it begins and one when it ends.
const (
	// aftermath is how long consequences may follow the message of an outage, or its repair.
	aftermath = 3 * time.Minute
	// linger is how long the news of an end waits for the remaining entries to clear.
	linger = 2 * time.Minute
	// longestPostponement bounds how long a warning waits for an aftermath to pass.
	longestPostponement = 5 * time.Minute
)

var (
	// nodeCauses are the causes that a broken node and its instances share.
	nodeCauses = []cluster.Cause{cluster.CauseMissing, cluster.CauseEngine, cluster.CauseDisk}
	// outageCauses are the causes of errors that show a broken node, also to tenants.
	outageCauses = slices.Concat(nodeCauses, []cluster.Cause{cluster.CauseNoGateway, cluster.CauseNoIngress, cluster.CauseControllerDown})
	// consequences are further causes that a broken node explains.
	consequences = []cluster.Cause{
		cluster.CauseStandIn, cluster.CauseNoNode, cluster.CauseUnreachable, cluster.CauseDependency, cluster.CauseImpaired, cluster.CauseOneNode,
	}
	// dependentKinds are the kinds whose entries a broken node explains, whatever their cause.
	dependentKinds = []string{"controller", "ingress", "subnet", "route", "external-ip"}
)

func (t *track) isBrokenNode() bool { return t.Kind == "node" && t.level >= failure }

// showsOutage reports whether the entry begins an outage, unless it joins one.
func (t *track) showsOutage() bool {
	return t.isBrokenNode() || t.level >= failure && slices.Contains(outageCauses, t.Cause)
}

// explained reports whether an outage may have caused the entry. An application that fails while
// its database is on a broken node counts, because they share a project.
func (o *observer) explained(t *track) bool {
	return t.Kind != "node" && t.Kind != "cluster" && (slices.Contains(outageCauses, t.Cause) || slices.Contains(consequences, t.Cause) ||
		slices.Contains(dependentKinds, t.Kind) || o.struck[[2]string{t.Tenant, t.Project}])
}

// outlasts reports whether an error persists well after all nodes were repaired. It must not wait
// for the message about their repair, which a node that flaps delays by up to longestHold.
func (o *observer) outlasts(t *track) bool {
	return t.level >= failure && o.now.Sub(o.broken) >= firstHold
}

// outages are the newest of a channel's outages in each of three phases, or zero.
type outages struct {
	beginning int64 // it was announced within the aftermath
	ending    int64 // one of its causes has gone within the aftermath
	// by cause: its node still has that cause
	ongoing map[cluster.Cause]int64
}

func (o *observer) outagesOf(told []*cluster.ToldEntry) (found outages) {
	found.ongoing = map[cluster.Cause]int64{}
	for _, e := range told {
		if e.Outage == 0 {
			continue
		}
		if o.now.Sub(time.Unix(e.Outage, 0)).Abs() < aftermath {
			found.beginning = max(found.beginning, e.Outage)
		}
		switch t := o.tracks[toldKey(e)]; {
		case t == nil:
		case t.isBrokenNode():
			found.ongoing[t.Cause] = max(found.ongoing[t.Cause], e.Outage)
		case !t.showsOutage() && !t.broken.IsZero() && o.now.Sub(t.broken) < aftermath:
			found.ending = max(found.ending, e.Outage)
		}
	}
	return found
}

// turbulent reports whether entries are expected to come and go.
func (u outages) turbulent() bool { return u.beginning != 0 || u.ending != 0 }

// joinedBy returns the outage that an explained entry joins without a message, or zero. The end of
// one outage explains neither the beginning of another, nor requests that begin to fail.
func (u outages) joinedBy(t *track) int64 {
	switch {
	case u.beginning != 0:
		return u.beginning
	case slices.Contains(nodeCauses, t.Cause):
		return u.ongoing[t.Cause]
	case t.showsOutage(), t.Cause == cluster.CauseRequests:
		return 0
	}
	return u.ending
}

// endOutages announces the nodes that are back, and dissolves the outages that are over. An outage
// lasts as long as its broken nodes do or, if the channel sees none, its errors.
func (p *planner) endOutages() {
	members := map[int64][]*cluster.ToldEntry{}
	var order []int64
	for _, e := range p.told {
		if e.Outage != 0 {
			if members[e.Outage] == nil {
				order = append(order, e.Outage)
			}
			members[e.Outage] = append(members[e.Outage], e)
		}
	}
	untold := slices.ContainsFunc(p.present, func(t *track) bool { return p.open(t.key) == nil && p.wants(t) })
	for _, outage := range order {
		all := members[outage]
		unsettled := untold || slices.ContainsFunc(all, func(e *cluster.ToldEntry) bool {
			return e.Kind != "node" && (!e.Over || p.find(toldKey(e)) != nil)
		})
		lasts := func(e *cluster.ToldEntry) bool {
			return !e.Over && !p.over(e) || unsettled && p.below(toldKey(e), e.Level) < holdOf(e)+linger
		}
		hasNodes, ongoing := slices.ContainsFunc(all, func(e *cluster.ToldEntry) bool { return e.Kind == "node" }), false
		for _, e := range all {
			switch {
			case hasNodes && e.Kind != "node", e.Level < failure:
			case lasts(e):
				ongoing = true
			case hasNodes:
				p.end(e)
			}
		}
		for _, e := range all {
			if !ongoing && e.Outage != 0 {
				p.release(e)
			}
		}
	}
}

// release makes an entry independent of its outage, and tells the channel what it does not know.
func (p *planner) release(e *cluster.ToldEntry) {
	switch t := p.find(toldKey(e)); {
	case e.Silent && t != nil && p.wants(t):
		p.announce(t, 0)
	case e.Silent:
		p.forget(e)
	case e.Over:
		p.end(e)
	default:
		e.Outage = 0
	}
}
