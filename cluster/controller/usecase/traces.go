package usecase

import (
	"container/list"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// How many traces are kept. Nodes report them, and one that lies must not push out those of others.
// So each instance has a share, and each node has one for instances that do not exist: they may be
// gone, or made up. Beyond the total, the tenant or node with the most traces loses its oldest.
const (
	keptTraces     = 4096 // of all instances
	keptOfInstance = 64   // of an instance, from its own node
	keptOfNode     = 64   // of one node, about instances that do not exist
)

// traces keeps the traces of the latest commands.
type traces struct {
	mu     sync.Mutex
	kept   list.List                  // of keptTrace, oldest first
	shares map[string][]*list.Element // of kept, oldest first, by instance or node
	owned  map[string][]*list.Element // of kept, oldest first, by tenant or node
	having []map[string]bool          // the owners that have 1, 2, … traces; the last is not empty
}

type keptTrace struct {
	owner string
	share string
	trace payload.Trace
}

// put adds a trace to a share that holds at most so many.
func (t *traces) put(owner, share string, most int, one payload.Trace) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.shares == nil {
		t.shares, t.owned = map[string][]*list.Element{}, map[string][]*list.Element{}
	}
	switch own := t.shares[share]; {
	case len(own) >= most:
		t.forget(own[0])
	case t.kept.Len() >= keptTraces:
		for largest := range t.having[len(t.having)-1] {
			t.forget(t.owned[largest][0])
			break
		}
	}
	added := t.kept.PushBack(keptTrace{owner, share, one})
	t.shares[share] = append(t.shares[share], added)
	t.setOwned(owner, append(t.owned[owner], added))
}

// setOwned replaces the traces of an owner by one more or one fewer. t.mu is held.
func (t *traces) setOwned(owner string, all []*list.Element) {
	if had := len(t.owned[owner]); had > 0 {
		delete(t.having[had-1], owner)
	}
	if len(all) > len(t.having) {
		t.having = append(t.having, map[string]bool{})
	}
	if delete(t.owned, owner); len(all) > 0 {
		t.owned[owner], t.having[len(all)-1][owner] = all, true
	}
	if last := len(t.having) - 1; len(t.having[last]) == 0 {
		t.having = t.having[:last]
	}
}

// forget removes the oldest trace of a share. t.mu is held.
func (t *traces) forget(oldest *list.Element) {
	owner, share := oldest.Value.(keptTrace).owner, oldest.Value.(keptTrace).share
	if all := t.owned[owner]; all[0] == oldest {
		t.setOwned(owner, all[1:])
	} else {
		t.setOwned(owner, slices.DeleteFunc(all, func(e *list.Element) bool { return e == oldest }))
	}
	if t.shares[share] = t.shares[share][1:]; len(t.shares[share]) == 0 {
		delete(t.shares, share)
	}
	t.kept.Remove(oldest)
}

// of lists the traces of an instance, oldest first.
func (t *traces) of(instance string) (found []payload.Trace) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for e := t.kept.Front(); e != nil; e = e.Next() {
		if one := e.Value.(keptTrace).trace; one.Instance() == instance {
			found = append(found, one)
		}
	}
	return found
}

// keepTraces keeps the traces that end at the node that reports them, unless their instance is on
// another node.
func (c *Controller) keepTraces(source ssntp.ID, reported []payload.Trace) {
	node := source.String()
	for _, one := range reported {
		if len(one.Hops) == 0 || len(one.Hops) > payload.MaxTraceHops || ssntp.ID(one.Hops[len(one.Hops)-1].ID) != source {
			continue
		}
		switch instance := state.Instances.Peek(c.store.Latest(), one.Instance()); {
		case instance == nil || instance.Node == "":
			c.traces.put(node, "node "+node, keptOfNode, one)
		case instance.Node == node: // other nodes report their own
			c.traces.put(instance.Tenant, instance.ID, keptOfInstance, one)
		}
	}
}

// Traces lists the traces of the latest commands to an instance, oldest first, as far as this
// controller remembers them. An operator may ask by id for an instance that is gone. Errors are
// those of Instance.
func (c *Controller) Traces(ctx context.Context, scope, ref string) (ways []cluster.Trace, err error) {
	instance, err := c.Instance(ctx, scope, ref)
	id := instance.ID
	if err != nil {
		if id = ref; scope != Operator || len(c.traces.of(id)) == 0 {
			return nil, err
		}
	}
	err = c.view(ctx, func(r store.Reader) error {
		for _, one := range c.traces.of(id) {
			ways = append(ways, traceOf(r, one))
		}
		return nil
	})
	return ways, err
}

func traceOf(r store.Reader, t payload.Trace) cluster.Trace {
	way := ssntp.Trace{TraceID: t.TraceID, ParentID: t.ParentID, Flags: 1}
	trace := cluster.Trace{Command: ssntp.Operand(t.Operand).String(), Generation: t.Generation(), Traceparent: way.Traceparent()}
	for i, hop := range t.Hops {
		trace.Hops = append(trace.Hops, cluster.TraceHop{
			ID: ssntp.ID(hop.ID).String(), Name: hopName(r, i, len(t.Hops), ssntp.ID(hop.ID).String()), Received: moment(hop.Received), Sent: moment(hop.Sent),
		})
	}
	return trace
}

// hopName is what a hop is: commands come from a controller and end at a node.
func hopName(r store.Reader, i, hops int, id string) string {
	switch i {
	case hops - 1:
		if row, err := state.Nodes.Get(r, id); err == nil {
			return state.NodeName(row)
		}
		return fmt.Sprintf("node %s", id)
	case 0:
		return "controller"
	}
	return "scheduler"
}

// moment reads nanoseconds since 1970; 0 is none.
func moment(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}
