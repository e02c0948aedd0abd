package reach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// In a large edge, the hosts of one asker's containers do not know each other. The asker introduces
// them, and each of them pins the others for as long as it hosts a container of that asker.

const (
	maxPinned = 4 * peer.MaxReachHosts // for all askers
	// callsPerSecond is the rate at which one asker can make a host call other members.
	callsPerSecond = 20
	connectLimit   = 10 * time.Second
)

// introduction is what the asker has told one of its hosts.
type introduction struct {
	hosts []peer.Ref
	at    time.Time
	attempts
}

// Connect returns when the containers on the given hosts reach each other's published ports. After
// an error, Run keeps trying.
func (r *Reach) Connect(ctx context.Context, hosts []peer.Ref) error {
	defer r.poke()
	hosts = sorted(hosts)
	if len(hosts) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.Scale.Of(connectLimit))
	defer cancel()
	_, publishing := r.config.Hosts()
	var request peer.ReachRequest
	var older []peer.Ref
	for _, host := range sorted(publishing) {
		if !slices.Contains(hosts, host) {
			older = append(older, host)
		} else if len(request.Hosts) < peer.MaxReachHosts {
			request.Hosts, request.Fresh = append(request.Hosts, host), append(request.Fresh, host.Address)
		}
	}
	if len(request.Fresh) == 0 {
		return nil
	}
	request.Hosts = sorted(first(append(request.Hosts, older...)))
	var group errgroup.Group
	group.SetLimit(parallelCalls)
	for _, host := range hosts {
		group.Go(func() error { return cluster.Wrap(r.introduce(ctx, host, request), "member %s", host.Address) })
	}
	return group.Wait()
}

func sorted(members []peer.Ref) []peer.Ref {
	return slices.Compact(sorting.Sorted(slices.Values(members), func(a, b peer.Ref) int { return a.Address.Compare(b.Address) }))
}

func first(hosts []peer.Ref) []peer.Ref { return hosts[:min(len(hosts), peer.MaxReachHosts)] }

func (r *Reach) introduce(ctx context.Context, host peer.Ref, request peer.ReachRequest) (err error) {
	if host.ID == r.config.Self.ID {
		err = r.pin(ctx, host.ID, request)
	} else {
		_, err = r.config.Call(ctx, host, request)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if told := r.introductionOf(host); err != nil {
		told.hosts = nil
		told.failed(r.config.Scale)
	} else {
		told.hosts, told.at, told.Failures = request.Hosts, time.Now(), 0
	}
	return err
}

func (r *Reach) introductionOf(host peer.Ref) *introduction {
	if r.told[host] == nil {
		r.told[host] = &introduction{}
	}
	return r.told[host]
}

// dueIntroductions tell this member's hosts about each other when the list has changed.
func (r *Reach) dueIntroductions(all, publishing []peer.Ref) (calls []func(context.Context)) {
	all, publishing = sorted(all), first(sorted(publishing))
	maps.DeleteFunc(r.told, func(host peer.Ref, _ *introduction) bool { return !slices.Contains(all, host) })
	for _, host := range all {
		told, hosts := r.introductionOf(host), publishing
		if len(hosts) == 0 {
			hosts = []peer.Ref{host} // a list that pins nobody
		}
		alone := len(hosts) == 1 && hosts[0] == host
		current := slices.Equal(told.hosts, hosts) && (alone || time.Since(told.at) < r.config.Scale.Of(refreshEvery))
		if current || alone && told.at.IsZero() || !told.begin() {
			continue
		}
		calls = append(calls, func(ctx context.Context) {
			_ = r.introduce(ctx, host, peer.ReachRequest{Hosts: hosts}) // it is repeated
			r.mu.Lock()
			defer r.mu.Unlock()
			told.busy = false
		})
	}
	return calls
}

// pin follows the hosts of an asker, and waits until the CNCIs have opened their ports.
func (r *Reach) pin(ctx context.Context, asker string, request peer.ReachRequest) error {
	// An empty id would match any member.
	if len(request.Hosts) > peer.MaxReachHosts || slices.ContainsFunc(request.Hosts, func(h peer.Ref) bool { return h.ID == "" || len(h.ID) > 64 || !h.Address.Is4() }) {
		return edgeapi.Errorf(cluster.ErrInvalid, "hosts must be at most %d, each with an id and an IPv4 address", peer.MaxReachHosts)
	}
	if !r.config.Local.Hosts(asker) {
		return edgeapi.Errorf(cluster.ErrNotFound, "it hosts no container of this member")
	}
	hosts := slices.DeleteFunc(sorted(request.Hosts), func(h peer.Ref) bool { return h.ID == r.config.Self.ID })
	due, err := r.setPinned(asker, hosts, request.Fresh)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.Scale.Of(connectLimit))
	defer cancel()
	var group errgroup.Group
	group.SetLimit(parallelCalls)
	for _, f := range due {
		group.Go(func() error {
			if err := r.fetch(ctx, f); err != nil {
				return edgeapi.Errorf(cluster.ErrUnavailable, "it cannot reach %s: %v", f.Ref.Address, err)
			}
			return nil
		})
	}
	return errors.Join(group.Wait(), r.awaitAgents(ctx))
}

// setPinned returns the fresh hosts, which must be asked now. The loop asks other new ones.
func (r *Reach) setPinned(asker string, hosts []peer.Ref, fresh []netip.Addr) (due []*followed, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pinned, calls := r.pinned(), 0
	for _, host := range hosts {
		if !pinned[host] || slices.Contains(fresh, host.Address) {
			calls++
		}
	}
	if r.budgets[asker] == nil {
		r.budgets[asker] = rate.NewLimiter(callsPerSecond, 2*peer.MaxReachHosts)
	}
	if !r.budgets[asker].AllowN(time.Now(), calls) {
		return nil, peer.ErrBusy
	}
	before := r.state.Pinned[asker]
	if r.state.Pinned[asker] = hosts; len(r.pinned()) > maxPinned {
		r.state.Pinned[asker] = before
		return nil, fmt.Errorf("%w: it already follows %d members for its containers", cluster.ErrOverQuota, len(pinned))
	}
	for _, host := range hosts {
		if f := r.follow(host); slices.Contains(fresh, host.Address) {
			due = append(due, f)
		}
	}
	r.dirty = r.dirty || !slices.Equal(before, hosts)
	r.poke()
	return due, nil
}

func (r *Reach) pinned() map[peer.Ref]bool {
	pinned := map[peer.Ref]bool{}
	for _, hosts := range r.state.Pinned {
		for _, host := range hosts {
			pinned[host] = true
		}
	}
	return pinned
}

func (r *Reach) unpinGoneAskers() {
	r.mu.Lock()
	askers := slices.Collect(maps.Keys(r.state.Pinned))
	r.mu.Unlock()
	askers = slices.DeleteFunc(askers, r.config.Local.Hosts)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, asker := range askers {
		delete(r.state.Pinned, asker)
		delete(r.budgets, asker)
		r.dirty = true
	}
}
