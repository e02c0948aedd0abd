package securitygroup

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/natural"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// members yields the instances of a group, including those that are still in batches.
func members(r store.Reader, g cluster.SecurityGroup) iter.Seq[cluster.Instance] {
	return func(yield func(cluster.Instance) bool) {
		for i := range state.Instances.By(r, state.BySecurityGroup, g.Tenant+"/"+g.Name) {
			if !yield(i) {
				return
			}
		}
		for batch := range batchesOf(r, g) {
			for i := range batch.Instances(batch.Unfolded) {
				if !yield(i) {
					return
				}
			}
		}
	}
}

func batchesOf(r store.Reader, g cluster.SecurityGroup) iter.Seq[cluster.Batch] {
	return func(yield func(cluster.Batch) bool) {
		for batch := range state.Batches.By(r, state.ByTenant, g.Tenant) {
			if slices.Contains(batch.Template.Spec.SecurityGroups, g.Name) && !yield(batch) {
				return
			}
		}
	}
}

// CountMembers returns the number of a group's instances, without reading them.
func CountMembers(r store.Reader, g cluster.SecurityGroup) int {
	count := int(state.Instances.Tally(r, state.BySecurityGroup, g.Tenant+"/"+g.Name).Rows)
	for batch := range batchesOf(r, g) {
		count += batch.Count - batch.Unfolded
	}
	return count
}

// MemberNames returns the first names of a group's instances.
func MemberNames(r store.Reader, g cluster.SecurityGroup, most int) (names []string) {
	for i := range members(r, g) {
		names = append(names, i.Name)
	}
	sorting.Sort(names, natural.Compare)
	return names[:min(len(names), most)]
}

// Attach makes an instance a member of a group. ref is its name or id in the group's tenant.
func Attach(tx store.Tx, g cluster.SecurityGroup, ref string) (cluster.Instance, error) {
	i, err := state.Instances.Find(tx, g.Tenant, ref)
	if err != nil || slices.Contains(i.Spec.SecurityGroups, g.Name) {
		return i, err
	}
	if len(i.Spec.SecurityGroups) >= cluster.MaxInstanceSecurityGroups {
		err = state.Conflictf("it has %d security groups, which is the limit; detach one, or merge some", cluster.MaxInstanceSecurityGroups)
	}
	if err = cmp.Or(checkIndependent(tx, i), err, CheckEnforced(tx, i)); err != nil {
		return i, fmt.Errorf("instance %q: %w", i.Name, err)
	}
	i.Spec.SecurityGroups = append(slices.Clone(i.Spec.SecurityGroups), g.Name)
	// SerializeTenant conflicts with the deletion of the group.
	return i, cmp.Or(state.SerializeTenant(tx, g.Tenant), save(tx, i, "SecurityGroupAttached", "joined", g))
}

// Detach removes an instance from a group, if it is a member.
func Detach(tx store.Tx, g cluster.SecurityGroup, ref string) (cluster.Instance, error) {
	i, err := state.Instances.Find(tx, g.Tenant, ref)
	if err != nil || !slices.Contains(i.Spec.SecurityGroups, g.Name) {
		return i, err
	}
	if err := checkIndependent(tx, i); err != nil {
		return i, fmt.Errorf("instance %q: %w", i.Name, err)
	}
	i.Spec.SecurityGroups = slices.DeleteFunc(slices.Clone(i.Spec.SecurityGroups), func(name string) bool { return name == g.Name })
	return i, save(tx, i, "SecurityGroupDetached", "left", g)
}

func save(tx store.Tx, i cluster.Instance, reason, verb string, g cluster.SecurityGroup) error {
	return cmp.Or(state.Instances.Put(tx, i), state.PutEvent(tx, cluster.Event{
		Severity: cluster.Info,
		Tenant:   i.Tenant,
		Instance: i.ID,
		Reason:   reason,
		Message:  fmt.Sprintf("Instance %s %s security group %s.", i.Name, verb, g.Name),
	}))
}

// checkIndependent refuses an instance whose successor would not inherit a change of its groups.
func checkIndependent(r store.Reader, i cluster.Instance) error {
	const remedy = "change security_groups in its workload, and run `ciao apply`"
	switch {
	case i.Service != "":
		return state.Final(state.Conflictf("it belongs to service %s; %s", state.ServiceName(r, i.Service), remedy))
	case i.Job != "":
		return state.Final(state.Conflictf("it belongs to job %s; %s", state.JobName(r, i.Job), remedy))
	case i.Replaces != "" || i.Replacement != "" || i.Retired:
		return state.Conflictf("an evacuation is replacing it; try again when that is complete")
	}
	return nil
}

// CheckEnforced returns ErrConflict if a node would ignore the groups of an existing instance: its
// own, or one that routes its subnet.
func CheckEnforced(r store.Reader, i cluster.Instance) error {
	if i.Node != "" && !state.NodeHas(r, i.Node, cluster.FeatureSecurityGroups) {
		return unenforced("its node")
	}
	subnet := state.Subnets.Peek(r, i.Subnet)
	if subnet == nil {
		return nil
	}
	for _, id := range []string{subnet.CNCI, subnet.StandIn} {
		if cnci := state.Instances.Peek(r, id); cnci != nil && cnci.Node != "" && !state.NodeHas(r, cnci.Node, cluster.FeatureSecurityGroups) {
			return unenforced("the node of its subnet's CNCI")
		}
	}
	return nil
}

func unenforced(node string) error {
	return state.Final(state.Conflictf("%s does not support security groups; ask an operator to upgrade ciao there", node))
}
