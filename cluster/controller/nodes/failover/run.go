package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/fair"
)

// subnetsPerTransaction keeps a transaction within the store's limits. A dead node may have had
// hundreds of CNCIs, and a commit for each would delay the last of them.
const subnetsPerTransaction = 8

// Run is the loop.
func Run(ctx context.Context, env loop.Env) error {
	instances := newMover(env, time.Now())
	round := func(ctx context.Context, workers *loop.Workers) (time.Time, error) {
		var err error
		for some := range slices.Chunk(due(env.Store.Latest()), subnetsPerTransaction) {
			_, failure := env.Store.Update(ctx, func(tx store.Tx) error {
				nodes := surveyNodes(tx, env.Store.Latest())
				for _, id := range some {
					if err := advance(tx, nodes, id); err != nil {
						return fmt.Errorf("fail over subnet %s: %w", id, err)
					}
				}
				return nil
			})
			err = errors.Join(err, failure)
		}
		again, failure := instances.round(ctx, time.Now())
		instances.watchStorage(workers)
		return again, errors.Join(err, failure)
	}
	// subnets need their gateways on a full disk, too
	return loop.Supervise(store.MakingRoom(ctx), env, round, state.Instances, state.Nodes, state.Subnets, state.Restores, state.Moves, state.Services, state.Grants)
}

// due are the ids of the subnets whose rows must change. Their tenants take turns.
func due(r store.Reader) []string {
	tenants := map[string]string{} // by subnet
	for cnci := range state.LostCNCIs(r) {
		tenants[cnci.Subnet] = cnci.Tenant
	}
	for node := range state.FaultyNodes(r) {
		for i := range state.Instances.By(r, state.ByNode, node.ID) {
			if i.IsCNCI() && node.SetAside() {
				tenants[i.Subnet] = i.Tenant
			}
		}
	}
	for subnet := range state.InFailover(r) {
		tenants[subnet.ID] = subnet.Tenant
	}
	if len(tenants) == 0 {
		return nil
	}
	nodes := surveyNodes(r, r)
	return slices.DeleteFunc(fair.Interleave(tenants), func(id string) bool {
		subnet, err := state.Subnets.Get(r, id)
		if err != nil {
			return true
		}
		s := observe(r, nodes, subnet)
		return plan(s) == rest && state.Clip(outage(s)) == subnet.Outage
	})
}

// survey is what all subnets need to know of the nodes.
type survey struct {
	paused bool         // most nodes are missing
	usable []string     // nodes that take CNCIs
	view   store.Reader // for searches that would not fit a transaction
}

func surveyNodes(r, view store.Reader) survey {
	s := survey{paused: state.MostNodesMissing(r), view: view}
	for n := range state.Nodes.All(r) {
		if state.TakesCNCIs(n) {
			s.usable = append(s.usable, n.ID)
		}
	}
	return s
}

func observe(r store.Reader, nodes survey, subnet cluster.Subnet) situation {
	s := situation{used: len(subnet.Allocated) > 0, first: memberOf(r, nodes, subnet.CNCI), standIn: memberOf(r, nodes, subnet.StandIn)}
	taken := state.TakenNodes(r, cluster.Instance{Subnet: subnet.ID})
	switch {
	case !slices.ContainsFunc(nodes.usable, func(node string) bool { return !slices.Contains(taken, node) }):
		s.obstacle = "no other network node is available for a stand-in"
	case nodes.paused:
		s.obstacle = "no stand-in is started while more than half of the nodes are missing"
	}
	return s
}

func memberOf(r store.Reader, nodes survey, id string) *member {
	if id == "" {
		return nil
	}
	i, err := state.Instances.Get(r, id)
	if err != nil {
		return nil
	}
	m := &member{Instance: i}
	if i.Node != "" {
		m.node, _ = state.Nodes.Get(r, i.Node) // a node with instances cannot be deleted
	}
	fault, _ := state.FaultOf(nodes.view, m.node, i)
	m.faulty = fault.FailsOver()
	return m
}

// advance takes the next step of a subnet, and records its outage. It plans inside the transaction,
// so a plan is never out of date.
func advance(tx store.Tx, nodes survey, id string) error {
	subnet, err := state.Subnets.Get(tx, id)
	if err != nil {
		return nil // it is gone
	}
	switch s := observe(tx, nodes, subnet); plan(s) {
	case create:
		err = createStandIn(tx, &subnet, s.first)
	case dismiss:
		err = dismissStandIn(tx, &subnet, s)
	case promote:
		err = errors.Join(state.PromoteStandIn(tx, &subnet), remove(tx, s.first.Instance))
	}
	if err != nil {
		return err
	}
	return recordOutage(tx, subnet, observe(tx, nodes, subnet))
}

func createStandIn(tx store.Tx, subnet *cluster.Subnet, first *member) error {
	standIn := state.NewCNCI(*subnet, time.Now().UTC())
	standIn.Name = "cnci-" + standIn.ID[:8]
	subnet.StandIn = standIn.ID
	message := fmt.Sprintf("Subnet %s gets stand-in %s, because node %s with its CNCI %s.", subnet.Prefix, standIn.Name, first.Node, first.condition())
	return errors.Join(
		state.Instances.Create(tx, standIn),
		state.PutEvent(tx, state.InstanceEvent(first.Instance, cluster.Warning, "StandInCreated", message)))
}

func dismissStandIn(tx store.Tx, subnet *cluster.Subnet, s situation) error {
	subnet.StandIn = ""
	severity, why := cluster.Info, "the subnet's own CNCI is back"
	switch {
	case s.first.Desired == cluster.WantDeleted && !s.used:
		why = "the subnet has no instances"
	case s.standIn.dead():
		severity, why = cluster.Warning, "node "+s.standIn.Node+" "+s.standIn.condition()
	}
	message := fmt.Sprintf("Stand-in %s of subnet %s is removed: %s.", s.standIn.Name, subnet.Prefix, why)
	return errors.Join(
		remove(tx, s.standIn.Instance),
		state.PutEvent(tx, state.InstanceEvent(s.standIn.Instance, severity, "StandInRemoved", message)))
}

func remove(tx store.Tx, cnci cluster.Instance) error {
	state.WantDeleted(&cnci, time.Now().UTC())
	return state.Instances.Put(tx, cnci)
}

// recordOutage stores a subnet with its outage, and an event if that has begun, changed or ended.
func recordOutage(tx store.Tx, subnet cluster.Subnet, s situation) error {
	before := subnet.Outage
	subnet.Outage = state.Clip(outage(s))
	if err := state.Subnets.Put(tx, subnet); err != nil || s.first == nil {
		return err
	}
	event := cluster.Event{Tenant: subnet.Tenant, Instance: subnet.CNCI}
	switch {
	case subnet.Outage == before || !s.used:
	case subnet.Outage == "":
		event.Severity, event.Reason = cluster.Info, "GatewayRestored"
		event.Message = fmt.Sprintf("Subnet %s has a gateway and DNS again.", subnet.Prefix)
	case before == "" || s.standIn == nil && s.first.dead(): // a stand-in has events of its own
		event.Severity, event.Reason = cluster.Warning, "GatewayLost"
		event.Message = fmt.Sprintf("Subnet %s has no gateway or DNS: %s.", subnet.Prefix, subnet.Outage)
	}
	// Watchers of CNCIs follow the instances' table, so the unchanged row is written, too.
	return errors.Join(state.PutEvent(tx, event), state.Instances.Put(tx, s.first.Instance))
}
