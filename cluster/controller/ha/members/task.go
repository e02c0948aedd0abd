package members

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Task records the progress of a machine's task, and returns the order that it needs next. The
// caller has verified node by a launcher's certificate. The order is empty if the node has no open
// task with that id; it may hold secrets.
func (m *Manager) Task(ctx context.Context, node string, p api.TaskProgress) (order api.TaskOrder, err error) {
	// Old rows could still show a promotion that was withdrawn.
	if err := m.Store.Sync(ctx); err != nil {
		return order, state.Classify(err)
	}
	var e entry
	err = m.update(ctx, func(tx store.Tx) (err error) {
		all := load(tx)
		order = api.TaskOrder{}
		if e, _ = all.find(node); !owns(e, p.ID) {
			return nil
		}
		switch {
		case p.Problem != "":
			order.Kind = e.Task.Kind
			return recordProblem(tx, e, state.Clip(p.Problem))
		case p.Done:
			return finish(tx, e)
		case isJoining(e) && e.Member == 0 && e.Addresses != p.Addresses && p.Addresses != cluster.ControllerAddresses{}:
			if why := all.unusable(e, p.Addresses); why != "" {
				return errors.Join(state.PutEvent(tx, e.fail(why)), state.Controllers.Put(tx, e.Controller))
			}
			e.Addresses = p.Addresses
			err = state.Controllers.Put(tx, e.Controller)
		}
		order.Kind = e.Task.Kind
		order.Others = slices.DeleteFunc(Addresses(tx), func(a cluster.ControllerAddresses) bool { return isMember(e) && a == e.Addresses })
		if isJoining(e) && !isLearner(e) {
			order.Wait = all.waiting(e)
		}
		return err
	})
	switch {
	case err != nil, order.Kind == "", order.Wait != "", p.Problem != "":
	case e.Task.Kind == cluster.TaskJoin:
		err = m.invite(ctx, e, &order)
	case e.Task.Kind == cluster.TaskAdopt:
		order.Settings, err = m.Settings(ctx)
	}
	if err != nil {
		return api.TaskOrder{}, err
	}
	return order, nil
}

// owns reports whether id identifies a controller's open task. During a demotion, only an erase
// task counts as open.
func owns(e entry, id string) bool {
	return id != "" && subtle.ConstantTimeCompare([]byte(id), []byte(e.Task.ID)) == 1 && (stays(e) || e.Task.Kind == cluster.TaskErase)
}

// invite completes the order of a learner with the CA's key, unless its promotion is closed.
func (m *Manager) invite(ctx context.Context, e entry, order *api.TaskOrder) error {
	switch {
	case expired(e.Controller, time.Now(), m.scaled(promotionWindow)):
		order.Wait = "the promotion has expired; repeat `ciao promote node`"
		return nil
	case e.deleted(), e.machine.Lost():
		order.Wait = "the node is marked as lost; run `ciao uncordon NODE`, and repeat `ciao promote node`"
		return nil
	case m.Raft == nil:
		order.Wait = "this controller does not share its store"
		return nil
	}
	members, err := m.Raft.Members(ctx)
	if err != nil {
		return fmt.Errorf("%w: list the store's members: %w", cluster.ErrUnavailable, err)
	}
	if !slices.ContainsFunc(members, func(member Member) bool { return member.ID == e.Member }) {
		order.Wait = "it is no longer a member of the store"
		return nil
	}
	if order.Settings, err = m.Settings(ctx); err != nil {
		return err
	}
	key, err := m.AuthorityKey()
	if err != nil {
		return fmt.Errorf("read the CA's key: %w", err)
	}
	order.Join = &api.StoreInvitation{Ticket: e.Ticket, AuthorityKey: string(key), Token: m.Raft.Token()}
	for _, member := range members {
		order.Join.Members = append(order.Join.Members, member.Address)
	}
	return nil
}

func recordProblem(tx store.Tx, e entry, problem string) error {
	if e.Problem == problem {
		return nil
	}
	var news cluster.Event
	if e.Problem == "" { // the launcher keeps trying, and each attempt may word it differently
		news = event(e, cluster.Warning, "ControllerTaskFailed", "has failed at its task %q: %s", e.Task.Kind, problem)
	}
	e.Problem = problem
	return errors.Join(state.Controllers.Put(tx, e.Controller), state.PutEvent(tx, news))
}

func finish(tx store.Tx, e entry) error {
	switch {
	case e.Task.Kind == cluster.TaskErase:
		return errors.Join(state.Controllers.Delete(tx, e.Node),
			state.PutEvent(tx, event(e, cluster.Info, "ControllerErased", "has erased its key, store and images")))
	case !isMember(e):
		return state.Conflictf("the node is not a member of the store yet, so it cannot have joined; ask for the order again")
	}
	e.Task, e.Problem = cluster.MachineTask{}, ""
	return state.Controllers.Put(tx, e.Controller)
}

// fail ends a promotion that has no member. Repeating it starts again with a new ticket.
func (e *entry) fail(why string) cluster.Event {
	e.Role, e.Member, e.Task, e.Problem = cluster.ControllerPromoting, 0, cluster.MachineTask{}, state.Clip(why)
	e.Down, e.Report = time.Time{}, cluster.ControllerReport{Identities: e.Report.Identities}
	return event(*e, cluster.Warning, "PromotionFailed", "was not promoted: %s", why)
}

// unusable says why a node cannot be a controller at the addresses that it proposes. They go into
// headers, cluster files and the store's URLs, and decide which member is the node's.
func (r roster) unusable(e entry, proposed cluster.ControllerAddresses) string {
	var taken []string
	others := r.without(e.Node).where(func(other entry) bool { return isMember(other) || isJoining(other) })
	for _, address := range each(proposed) {
		canonical, ok := canonicalAddress(address)
		remote := func(other entry) bool { return !isLoopback(other.Addresses.API) }
		same := others.where(func(other entry) bool {
			return slices.ContainsFunc(each(other.Addresses), func(a string) bool { a, _ = canonicalAddress(a); return a == canonical })
		})
		switch {
		case !ok:
			return fmt.Sprintf("%.300q is not a host and a port; correct its cluster file", address)
		case isLoopback(canonical) && others.has(isVoter, remote):
			return fmt.Sprintf("other machines cannot reach %s; correct its cluster file", address)
		case len(same) > 0:
			return fmt.Sprintf("controller %s has the same address, %s; demote that one first, or change the address", same.names(), address)
		case slices.Contains(taken, canonical):
			return fmt.Sprintf("two of its daemons would listen at %s; correct its cluster file", address)
		}
		taken = append(taken, canonical)
	}
	return ""
}

func each(a cluster.ControllerAddresses) []string { return []string{a.API, a.Scheduler, a.Store} }

// canonicalAddress returns the one spelling of a host:port that can be dialled.
func canonicalAddress(address string) (string, bool) {
	host, port, err := net.SplitHostPort(address)
	number, _ := strconv.ParseUint(port, 10, 64) // zero for a bad one
	if err != nil || number == 0 || number > 65535 {
		return "", false
	}
	ok := cluster.ValidHostname(host)
	if ip, err := netip.ParseAddr(host); err == nil {
		ip = ip.Unmap()
		host, ok = ip.String(), ip.Zone() == "" && !ip.IsUnspecified() && !ip.IsMulticast()
	}
	return net.JoinHostPort(strings.ToLower(strings.TrimSuffix(host, ".")), strconv.FormatUint(number, 10)), ok
}

func isLoopback(address string) bool {
	host := hostOf(address)
	ip, _ := netip.ParseAddr(host) // zero for a name
	return ip.IsLoopback() || host == "localhost"
}
