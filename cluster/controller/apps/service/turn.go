package service

import (
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Turn says whether a service lets instances move with their data. The zero value does.
type Turn struct {
	Obstacle string // why not, with the remedy
	// Overdue is when the operator should be told. It is zero while another instance moves, because
	// that ends by itself.
	Overdue time.Time
}

// TurnOf decides whether instances that move together may do so now. Only one move of a service
// runs at a time. None does during an update, unless the update must replace one of the instances:
// their successors cannot start on an evacuated node. A ready instance also needs all others to be
// ready, except those that a user has stopped. since is when the instances began to wait.
func TurnOf(r store.Reader, s cluster.Service, instances []string, since time.Time) Turn {
	all := locatedRoster(r, s)
	since = latest(since, s.Rollout.Changed)
	for _, m := range all.members {
		for move := range state.Moves.By(r, state.ByOriginal, m.ID) {
			if !move.Phase.Ended() && !slices.Contains(instances, m.ID) {
				return Turn{Obstacle: fmt.Sprintf("%s of service %s moves first", m.Name, s.Name)}
			}
			since = latest(since, move.Finished)
		}
		if since = latest(since, m.Member.Trial); m.good() {
			since = latest(since, m.Changed)
		}
	}
	obstacle, policy := all.obstacleToMove(instances), s.Policy()
	if obstacle == "" {
		return Turn{}
	}
	return Turn{obstacle, since.Add(time.Duration(policy.Deadline + *policy.Stable))}
}

func (r *roster) obstacleToMove(instances []string) string {
	inStep := func(m *member) bool { return m.Member.Restarting || m.good() && m.onTrial() }
	blocksUpdate := func(m *member) bool { return slices.Contains(instances, m.ID) && m.needs == replace }
	updating := r.service.Rollout.Active() && !r.halted() && !slices.ContainsFunc(r.staying(), blocksUpdate)
	if updating || slices.ContainsFunc(r.staying(), inStep) {
		return fmt.Sprintf("service %s is being updated; wait for that, or pause the update", r.service.Name)
	}
	var serving, stopped int
	var costs bool
	for _, m := range r.staying() {
		switch {
		case slices.Contains(instances, m.ID) && !m.stopped():
			serving, costs = serving+1, costs || m.good()
		case m.stopped():
			stopped++
		case m.good() && !m.away:
			serving++
		}
	}
	if costs && serving < r.service.Spec.Count-stopped {
		return fmt.Sprintf("service %s has too few other ready instances; repair those, or stop this one to let it move", r.service.Name)
	}
	return ""
}

// TakeTurn is [TurnOf] in the transaction that begins the move. That then conflicts with every plan
// of the service that has not seen the move.
func TakeTurn(tx store.Tx, id string, instances []string) (bool, error) {
	s, err := state.Services.Get(tx, id)
	if err != nil || TurnOf(tx, s, instances, time.Time{}).Obstacle != "" {
		return false, nil // a service that is gone has no instances
	}
	return true, state.Services.Put(tx, s)
}
