package usecase

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/usagehistory"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// History returns the total usage of the instances of a scope. Nodes report to all controllers, so
// each one has the history since its own start.
func (c *Controller) History(scope string, p usagehistory.Period) []usagehistory.Sample {
	if scope == Operator {
		return c.history.Samples(usagehistory.Subject{Kind: usagehistory.Cluster}, p)
	}
	return c.history.Samples(usagehistory.Subject{Kind: usagehistory.Tenant, ID: scope}, p)
}

// InstanceHistory returns the usage of an instance.
func (c *Controller) InstanceHistory(ctx context.Context, scope, ref string, p usagehistory.Period) ([]usagehistory.Sample, error) {
	instance, err := c.Instance(ctx, scope, ref)
	if err != nil {
		return nil, err
	}
	return c.history.Samples(usagehistory.Subject{Kind: usagehistory.Instance, ID: instance.ID}, p), nil
}

// ServiceHistory returns the total usage of a service's instances, including replaced ones.
func (c *Controller) ServiceHistory(ctx context.Context, scope, ref string, p usagehistory.Period) ([]usagehistory.Sample, error) {
	service, err := FindRow(ctx, c, state.Services, scope, ref)
	if err != nil {
		return nil, err
	}
	return c.history.Samples(usagehistory.Subject{Kind: usagehistory.Service, ID: service.ID}, p), nil
}

// NodeHistory returns the total usage of the tenants' instances on a node.
func (c *Controller) NodeHistory(ctx context.Context, ref string, p usagehistory.Period) ([]usagehistory.Sample, error) {
	node, err := read(ctx, c, func(r store.Reader) (cluster.Node, error) { return findNode(r, ref) })
	if err != nil {
		return nil, err
	}
	return c.history.Samples(usagehistory.Subject{Kind: usagehistory.Node, ID: node.ID}, p), nil
}

// recordUsage adds a node's statistics to the history. A node only counts for its own instances.
func (c *Controller) recordUsage(node string, samples []cluster.InstanceStatistics) {
	r := c.store.Latest()
	readings := make([]usagehistory.Reading, 0, len(samples))
	for _, s := range samples {
		if i := state.Instances.Peek(r, s.Instance); i != nil && i.Node == node && !i.IsCNCI() {
			readings = append(readings, usagehistory.Reading{Instance: i.ID, Tenant: i.Tenant, Service: i.Service, VCPUs: s.CPU, MemoryMiB: float64(s.MemoryMiB)})
		}
	}
	c.history.Record(node, readings)
}

// newHistory returns a recorder that keeps the series of what is in the store.
func newHistory(db store.Store) *usagehistory.Recorder {
	return usagehistory.New(func(of usagehistory.Subject) bool {
		switch r := db.Latest(); of.Kind {
		case usagehistory.Instance:
			return state.Instances.Has(r, of.ID)
		case usagehistory.Service:
			return state.Services.Has(r, of.ID)
		case usagehistory.Tenant:
			return state.Tenants.Has(r, of.ID)
		case usagehistory.Node:
			return state.Nodes.Has(r, of.ID)
		}
		return true
	})
}
