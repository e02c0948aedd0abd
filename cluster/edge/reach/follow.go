package reach

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

const (
	maxNeighbours = 128
	maxWatchers   = 1024
	// maxFailures is the number of failed calls, about 20 minutes' worth, after which a member's
	// ports are closed. Its containers may outlive its daemon, but its address may go to another
	// machine.
	maxFailures = 12
)

// followed is a member whose published ports this member's containers may reach.
type followed struct {
	Ref   peer.Ref             `json:"member"`
	Ports []edgeapi.MemberPort `json:"ports,omitempty"` // as it told them at Ref.Address
	// Neighbour means that it is followed for its own sake, and not only for an asker.
	Neighbour bool `json:"neighbour,omitempty"`
	attempts

	stale         bool   // it has announced a change since the last call began
	begun, latest uint64 // numbers of calls, so that an old answer does not replace a newer one
}

// follow returns the entry of a member, which it adds if necessary.
func (r *Reach) follow(member peer.Ref) *followed {
	at := slices.IndexFunc(r.state.Followed, func(f *followed) bool { return f.Ref == member })
	if at >= 0 {
		return r.state.Followed[at]
	}
	f := &followed{Ref: member}
	r.state.Followed, r.dirty = append(r.state.Followed, f), true
	return f
}

// chooseFollowed adds the members of a small edge. A full view is a random sample that changes all
// the time, so it adds nobody. A neighbour stays while it answers, whether or not it is in the
// view.
func (r *Reach) chooseFollowed(known []peer.Ref, full bool) {
	pinned, neighbours := r.pinned(), 0
	r.state.Followed = slices.DeleteFunc(r.state.Followed, func(f *followed) bool {
		if f.Failures >= maxFailures && !slices.Contains(known, f.Ref) {
			f.Neighbour = false
		}
		if f.Neighbour {
			neighbours++
		}
		drop := !f.Neighbour && !pinned[f.Ref]
		r.dirty = r.dirty || drop
		return drop
	})
	for _, member := range known {
		if full || neighbours >= maxNeighbours {
			return
		}
		if f := r.follow(member); !f.Neighbour {
			f.Neighbour, r.dirty = true, true
			neighbours++
		}
	}
}

// Heard repeats failed calls to a member that answers again, as it does when a partition heals. If
// the member has moved, Heard closes the ports of its old address, which another machine may get.
func (r *Reach) Heard(member peer.Ref) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.state.Followed {
		switch {
		case f.Ref == member:
			f.resume()
		case f.Ref.ID == member.ID && f.Failures < maxFailures:
			r.close(f)
		}
	}
	for _, w := range r.state.Watchers {
		if w.Ref == member {
			w.resume()
		}
	}
	if told := r.told[member]; told != nil {
		told.resume()
	}
}

// Left closes the ports of a member that has left the edge.
func (r *Reach) Left(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.state.Followed {
		if f.Ref.ID == id {
			r.close(f)
		}
	}
}

// close closes a member's ports until it answers again.
func (r *Reach) close(f *followed) {
	f.Ports, f.Failures, f.latest, r.dirty = nil, maxFailures, f.begun, true
	r.poke()
}

func (r *Reach) dueFetches() (calls []func(context.Context)) {
	for _, f := range r.state.Followed {
		if f.begin() {
			calls = append(calls, func(ctx context.Context) {
				_ = r.fetch(ctx, f) // it is repeated
				r.mu.Lock()
				defer r.mu.Unlock()
				if f.busy = false; r.dirty || f.stale {
					r.poke()
				}
			})
		}
	}
	return calls
}

// fetch asks a member for its ports.
func (r *Reach) fetch(ctx context.Context, f *followed) error {
	r.mu.Lock()
	f.begun++
	number := f.begun
	f.stale = false
	r.mu.Unlock()
	answer, err := r.config.Call(ctx, f.Ref, peer.ReachRequest{Watch: true})
	r.mu.Lock()
	defer r.mu.Unlock()
	if number <= f.latest || ctx.Err() != nil {
		return err
	}
	ports := f.Ports
	if err == nil {
		ports = slices.DeleteFunc(slices.Clone(answer.Ports[:min(len(answer.Ports), edgeapi.MaxMemberPorts)]), edgeapi.MemberPort.Reserved)
		f.latest, f.Failures, f.next = number, 0, time.Now().Add(r.config.Scale.Of(refreshEvery))
	} else if f.failed(r.config.Scale); f.Failures >= maxFailures || errors.Is(err, peer.ErrOtherMember) {
		ports = nil
	}
	if f.stale {
		f.next = time.Time{}
	}
	if !slices.Equal(ports, f.Ports) {
		f.Ports, r.dirty = ports, true
	}
	return err
}

// watcher is a member that follows this one.
type watcher struct {
	Ref peer.Ref `json:"member"`

	attempts
	asked  time.Time
	behind bool // it has not been told of the last change
}

// watch keeps one entry for each address. Watchers beyond the bound depend on their own refreshes.
func (r *Reach) watch(member peer.Ref) {
	at := slices.IndexFunc(r.state.Watchers, func(w *watcher) bool { return w.Ref.Address == member.Address })
	switch {
	case at >= 0 && r.state.Watchers[at].Ref == member:
		w := r.state.Watchers[at]
		w.asked, w.Failures, w.next = time.Now(), 0, time.Time{}
	case at >= 0:
		r.state.Watchers[at], r.dirty = &watcher{Ref: member, asked: time.Now()}, true
	case len(r.state.Watchers) < maxWatchers:
		r.state.Watchers, r.dirty = append(r.state.Watchers, &watcher{Ref: member, asked: time.Now()}), true
	}
}

// dueNotices tell watchers that this member's ports have changed.
func (r *Reach) dueNotices() (calls []func(context.Context)) {
	r.state.Watchers = slices.DeleteFunc(r.state.Watchers, func(w *watcher) bool { return time.Since(w.asked) > 3*r.config.Scale.Of(refreshEvery) })
	for _, w := range r.state.Watchers {
		if !w.behind || !w.begin() {
			continue
		}
		w.behind = false
		calls = append(calls, func(ctx context.Context) {
			_, err := r.config.Call(ctx, w.Ref, peer.ReachRequest{Changed: true})
			r.mu.Lock()
			defer r.mu.Unlock()
			if w.busy = false; err != nil {
				w.behind = true
				w.failed(r.config.Scale)
			}
		})
	}
	return calls
}
