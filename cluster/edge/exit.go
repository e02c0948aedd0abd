package edge

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

// farewellTimeout bounds telling all others; those that are not told see a silent member.
const farewellTimeout = 10 * time.Second

// exit checks, and then deletes this member's own and hosted containers. Each step can be repeated.
func (m *member) exit(ctx context.Context, request edgeapi.ExitRequest, progress func(edgeapi.Progress)) error {
	if err := m.beginExit(ctx, request); err != nil || request.Check {
		return err
	}
	for _, r := range m.running() {
		if err := r.abort(ctx, errLeaving); err != nil {
			return err
		}
	}
	// With force, a step that fails is only reported.
	var failed bool
	for _, step := range []func(context.Context, bool, func(edgeapi.Progress)) error{m.stopOwn, m.deleteHosted} {
		err := step(ctx, request.Force, progress)
		switch failed = err != nil; {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case failed && !request.Force:
			return fmt.Errorf("%w; run `ciao edge exit` again, or add --force", err)
		case failed:
			progress(edgeapi.Progress{Message: err.Error()})
		}
	}
	if !failed { // a farewell promises that no hosted container runs
		m.sayFarewell(ctx)
	}
	return nil
}

// beginExit closes this member to new containers, unless something stands in the way.
func (m *member) beginExit(ctx context.Context, request edgeapi.ExitRequest) error {
	var found obstacles
	if !request.Force {
		m.checkOwn(ctx, &found)
	}
	// No placement may arrive between the check and the closing.
	if err := m.admission.Acquire(ctx, maxAdmissions); err != nil {
		return err
	}
	defer m.admission.Release(maxAdmissions)
	if !request.Force {
		m.checkHosted(ctx, &found)
	}
	if err := found.err(); err != nil || request.Check {
		return err
	}
	m.ledger.note(func(rs *records) { rs.Leaving = true }) // a full disk must not prevent leaving
	return nil
}

// obstacles are what an exit without force refuses to destroy or abandon.
type obstacles struct {
	data, silent, starting []string
	unchecked              error
}

func (m *member) checkOwn(ctx context.Context, found *obstacles) {
	found.starting = slices.Sorted(maps.Keys(m.running()))
	for _, s := range m.survey(ctx, m.ledger.read().where(record.named)) {
		switch {
		case s.silent:
			found.silent = append(found.silent, fmt.Sprintf("%s on %s", s.Name, s.Member))
		case len(s.Volumes) > 0 && !s.record.DiscardData:
			found.data = append(found.data, fmt.Sprintf("%s on %s (%s)", s.Name, s.Member, strings.Join(s.Volumes, ", ")))
		}
	}
}

func (m *member) checkHosted(ctx context.Context, found *obstacles) {
	var hosted []edgeapi.Hosted
	hosted, found.unchecked = m.hosted(ctx)
	askers := m.book.read().Askers
	for _, h := range hosted {
		if h.Asker == m.self.ID || len(h.Volumes) == 0 {
			continue
		}
		asker := h.Asker
		if address, known := askers[h.Asker]; known {
			asker = address.String()
		}
		found.data = append(found.data, fmt.Sprintf("%s of member %s (%s)", h.Name, asker, strings.Join(h.Volumes, ", ")))
	}
}

func (o obstacles) err() error {
	var causes []string
	for _, kind := range []struct {
		text  string
		items []string
	}{
		{"the data of these containers would be lost", o.data},
		{"these would keep running, because their hosts do not answer", o.silent},
		{"these are still being started", o.starting},
	} {
		if len(kind.items) > 0 {
			causes = append(causes, kind.text+": "+listed(kind.items, ", "))
		}
	}
	if o.unchecked != nil {
		causes = append(causes, fmt.Sprintf("the containers on this member cannot be checked (%v)", o.unchecked))
	}
	if len(causes) == 0 {
		return nil
	}
	return edgeapi.Errorf(cluster.ErrConflict, "%s; nothing was changed; to leave anyway, add --force", strings.Join(causes, "; "))
}

// stopOwn deletes the containers that this member asked for.
func (m *member) stopOwn(ctx context.Context, force bool, progress func(edgeapi.Progress)) error {
	m.ledger.note(func(rs *records) {
		for i, r := range rs.Containers {
			rs.Containers[i].Stopping, rs.Containers[i].DiscardData = true, r.DiscardData || force
		}
	})
	own := m.ledger.read().Containers
	if len(own) > 0 {
		progress(edgeapi.Progress{Message: fmt.Sprintf("deleting the containers that this member asked for (%d)", len(own))})
	}
	var left []string
	for _, f := range m.stopAll(ctx, own) {
		if f.named() || f.hasData() { // `stop --force` has abandoned the others
			left = append(left, fmt.Sprintf("%s on %s (%v)", f.Name, f.Host.Address, f.err))
		}
	}
	if len(left) > 0 {
		return edgeapi.Errorf(cluster.ErrUnavailable, "these containers were not deleted: %s", listed(left, ", "))
	}
	return nil
}

// deleteHosted deletes the containers that run on this member.
func (m *member) deleteHosted(ctx context.Context, force bool, progress func(edgeapi.Progress)) error {
	hosted, err := m.hosted(ctx)
	if len(hosted) > 0 {
		progress(edgeapi.Progress{Message: fmt.Sprintf("deleting the containers that this member hosts (%d)", len(hosted))})
	}
	var mu sync.Mutex
	inParallel(hosted, maxAdmissions, func(h edgeapi.Hosted) {
		asking, cancel := m.within(ctx, requestTimeout)
		defer cancel()
		failure := m.host.Stop(asking, h.Asker, edgeapi.Stop{Placement: h.Placement, Name: h.Name, DiscardData: force})
		mu.Lock()
		defer mu.Unlock()
		err = cmp.Or(err, failure)
	})
	return cluster.Wrap(err, "cannot delete the containers that this member hosts")
}

// sayFarewell tells askers, whose containers are now lost, and then neighbours.
func (m *member) sayFarewell(ctx context.Context) {
	book := m.book.read()
	others := book.askers()
	for _, k := range m.known() {
		if !book.Askers[k.ID].IsValid() && !k.Silent && !k.Undialable {
			others = append(others, peer.Ref{ID: k.ID, Address: k.Addr})
		}
	}
	ctx, cancel := m.within(ctx, farewellTimeout)
	defer cancel()
	inParallel(others, 4*hostsAtOnce, func(other peer.Ref) {
		conn, err := m.connect(ctx, other)
		if err == nil {
			defer conn.Close()
			err = conn.Farewell(ctx)
		}
		if err != nil {
			m.logger.Info("cannot tell a member that this one leaves", "member", other.Address, "error", err)
		}
	})
}

// farewellFrom records that another member has deleted its containers and left.
func (m *member) farewellFrom(from peer.Ref) {
	m.look(func(now time.Duration) { m.view.Left(now, from.ID) })
	m.ledger.note(func(rs *records) {
		rs.edit(func(r record) bool { return r.Host.ID == from.ID }, func(r *record) { r.HostLeft = true })
	})
	m.book.forget(from)
	m.roster.forget(from.ID)
	m.reach.Left(from.ID)
}
