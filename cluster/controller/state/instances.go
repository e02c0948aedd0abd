package state

import (
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// byTenantState counts the instances of each tenant in each state, without CNCIs.
var byTenantState = store.Index[cluster.Instance]{
	Name: ByTenantState,
	Keys: func(i cluster.Instance) []string {
		if i.IsCNCI() {
			return nil
		}
		return []string{i.Tenant + "/" + string(i.State)}
	},
	Weigh:      one[cluster.Instance],
	TotalsOnly: true,
}

// byState counts all instances in each state.
var byState = store.Index[cluster.Instance]{
	Name:       ByState,
	Keys:       func(i cluster.Instance) []string { return known(string(i.State)) },
	Weigh:      one[cluster.Instance],
	TotalsOnly: true,
}

// Runs says that an instance runs, and is to go on.
func Runs(i cluster.Instance) bool {
	return i.State == cluster.Active && i.Desired == cluster.WantActive
}

// TakenName is the first of a batch's names that the tenant already uses, or empty.
func TakenName(r store.Reader, batch cluster.Batch, pending map[string]bool) string {
	for i := range batch.Count {
		name := batch.InstanceName(i)
		if pending[name] {
			return name
		}
		for range Instances.By(r, ByName, batch.Template.Tenant+"/"+name) {
			return name
		}
	}
	return ""
}

// PendingNames are the names of a tenant's instances that are still in batches.
func PendingNames(r store.Reader, tenant string) map[string]bool {
	names := map[string]bool{}
	for batch := range Batches.By(r, ByTenant, tenant) {
		for i := batch.Unfolded; i < batch.Count; i++ {
			names[batch.InstanceName(i)] = true
		}
	}
	return names
}

// RoleOf is the role of the node that an instance needs.
func RoleOf(i cluster.Instance) cluster.NodeRole {
	if i.IsCNCI() {
		return cluster.Network
	}
	return cluster.Compute
}

// InstanceName is the name of an instance, or its id when it is gone.
func InstanceName(r store.Reader, id string) string {
	if instance, err := Instances.Get(r, id); err == nil {
		return instance.Name
	}
	return id
}

// Restart wants an ended instance active again, as a new generation.
func Restart(i *cluster.Instance, now time.Time) {
	i.Generation++
	i.Desired = cluster.WantActive
	i.ExitCode, i.Refusals, i.Restarts, i.Forgiven, i.Grace = nil, nil, 0, 0, 0
	ForgetCrashes(i)
	if i.Node == "" {
		Enter(i, cluster.Pending, "", now)
	} else {
		Enter(i, cluster.Scheduled, "", now)
	}
}

// WantDeleted wants an instance gone.
func WantDeleted(i *cluster.Instance, now time.Time) {
	i.Desired = cluster.WantDeleted
	if i.State != cluster.Deleting {
		Enter(i, cluster.Deleting, "", now)
	}
}

// Enter brings an instance to a state. Results of health checks end with the old state.
func Enter(i *cluster.Instance, state cluster.State, reason string, now time.Time) {
	if i.State != state {
		i.State, i.Changed = state, now
		i.Probe, i.Check, i.Paused, i.Resuming = cluster.Verdict{}, cluster.Verdict{}, false, false
		i.Answers = nil
	}
	i.Reason, i.Cause, i.Summary = reason, "", ""
	i.Displaced = i.Displaced && state != cluster.Active && !Ended(state)
}

// LeaveNode takes an instance from its node, which has nothing of it any more. A CNCI gets another
// address elsewhere.
func LeaveNode(i *cluster.Instance) {
	if DataOutsideVolumes(*i) != "" {
		i.LeftData = &cluster.LeftData{Node: i.Node, Lineages: i.Lineages}
		RenewLineages(i)
	}
	i.Node, i.Bound, i.Underlay, i.Restarts = "", false, netip.Addr{}, 0
	i.ImageVolumes, i.Paths, i.Forgiven, i.AgentLost = "", nil, 0, time.Time{}
	i.Departing, i.Drained, i.Resuming, i.Arriving = false, false, false, ""
}

// Ended says that nothing of an instance in this state runs, nor will unless it is started.
func Ended(s cluster.State) bool {
	return s == cluster.Stopped || s == cluster.Exited || s == cluster.Failed
}
