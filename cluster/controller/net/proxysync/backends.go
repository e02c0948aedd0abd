package proxysync

import (
	"context"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/balance"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

// updateBackends marks the new backends of outdated services as Routed, and then puts them into the
// model. It chooses them from one snapshot, so the state that drops an instance has its successor.
func (l *leader) updateBackends(ctx context.Context) error {
	view, wanted := l.env.Store.Latest(), map[string][]cluster.Instance{}
	var unmarked []string
	for id := range l.outdated.services {
		s := state.Services.Peek(view, id)
		if _, routed := l.model.routes.services[id]; !routed || s == nil {
			continue
		}
		wanted[id] = route.Backends(view, *s)
		for _, i := range wanted[id] {
			if !i.Routed {
				unmarked = append(unmarked, i.ID)
			}
		}
	}
	_, err := l.inBatches(ctx, unmarked, func(tx store.Tx, id string) (int64, error) { return setRouted(tx, id, true) })

	view = l.env.Store.Latest()
	for id := range l.outdated.services {
		l.noteBackends(view, id, wanted[id])
	}
	if err == nil {
		clear(l.outdated.services)
	}
	return err
}

// noteBackends sets a service's backends to the wanted instances that are Routed. Its other Routed
// instances begin to drain.
func (l *leader) noteBackends(view store.Reader, service string, wanted []cluster.Instance) {
	var backends []routing.Backend
	stays := make(map[string]bool, len(wanted))
	s := state.Services.Peek(view, service)
	for _, i := range wanted {
		if row := state.Instances.Peek(view, i.ID); row != nil && row.Routed && s != nil {
			backends = append(backends, routing.Backend{
				Instance: i.ID, Name: i.Name, Address: state.IPv4Of(i.Addresses), Port: defaultPort(i.Spec), Revision: s.RevisionFor(i.Revision).Number,
			})
			stays[i.ID] = true
			delete(l.leaving, i.ID)
		}
	}
	l.model.setBackends(l.model.routes.services[service], service, backends)
	for i := range state.Instances.By(view, state.ByService, service) {
		if _, known := l.leaving[i.ID]; i.Routed && !stays[i.ID] && !known {
			l.leaving[i.ID] = 0 // the version is known after publish
		}
	}
}

// unmark clears Routed of the instances that no node uses any more.
func (l *leader) unmark(ctx context.Context, reports map[string]report, now time.Time) error {
	var drained []string
	for id, version := range l.leaving {
		if version == 0 {
			version, l.leaving[id] = l.version, l.version
		}
		if !usedByAny(reports, id, version, now.Add(-l.timing.silence)) {
			drained = append(drained, id)
		}
	}
	committed, err := l.inBatches(ctx, drained, func(tx store.Tx, id string) (int64, error) { return setRouted(tx, id, false) })
	for _, id := range drained[:committed] {
		delete(l.leaving, id)
	}
	return err
}

// usedByAny reports whether a node may still send requests to an instance that a version has
// dropped. Nodes that have been away too long do not count, or a dead one would delay all stops.
func usedByAny(reports map[string]report, instance string, version uint64, awaySince time.Time) bool {
	for _, r := range reports {
		if !r.dropped(version, awaySince) || slices.Contains(r.status.Busy, instance) {
			return true
		}
	}
	return false
}

// setRouted sets or clears Routed. It never sets it on an instance that is stopping, because the
// stop command may already have been sent.
func setRouted(tx store.Tx, id string, routed bool) (int64, error) {
	i, gone := state.Instances.Get(tx, id)
	if gone != nil || i.Routed == routed || routed && !balance.Member(i) {
		return 0, nil
	}
	i.Routed = routed
	return state.Instances.Size(tx, id), state.Instances.Put(tx, i)
}
