package reconciler

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
)

// security follows the security groups of a subnet's instances. An instance is a member from the
// commit that gives it its address, so its peers' nodes are told before it is even placed.
type security struct {
	members map[string]groupMember // by instance
	built   *policy                // nil after a change
}

type groupMember struct {
	address netip.Addr
	groups  []string
}

// policy is a subnet's security groups at one time. The zero value has none.
type policy struct {
	securitygroup.Policy
	links  []cluster.IngressLink
	packed *payload.Policy
}

// sameRules also compares the rules that packing omits, because unenforced does.
func (p policy) sameRules(o policy) bool { return slices.EqualFunc(p.Groups, o.Groups, sameRules) }

func sameRules(a, b securitygroup.Group) bool {
	return a.Name == b.Name && a.Inbound.Equal(b.Inbound) && a.Outbound.Equal(b.Outbound)
}

// observe follows the row of an instance, and reports whether its groups have changed.
func (s *security) observe(i cluster.Instance) bool {
	if slices.Equal(s.members[i.ID].groups, i.Spec.SecurityGroups) {
		return false
	}
	s.forget(i.ID)
	if address := state.IPv4Of(i.Addresses); len(i.Spec.SecurityGroups) > 0 && address.IsValid() {
		if s.members == nil {
			s.members = map[string]groupMember{}
		}
		s.members[i.ID], s.built = groupMember{address, i.Spec.SecurityGroups}, nil
	}
	return true
}

func (s *security) forget(instance string) {
	if _, known := s.members[instance]; known {
		delete(s.members, instance)
		s.built = nil
	}
}

// policy returns the present policy.
func (s *security) policy(view store.Reader, subnet cluster.Subnet) policy {
	if len(s.members) == 0 {
		return policy{}
	}
	if s.built == nil || !slices.Equal(s.built.links, subnet.Links) {
		members := map[string][]netip.Addr{}
		for _, member := range s.members {
			for _, group := range member.groups {
				members[group] = append(members[group], member.address)
			}
		}
		p := securitygroup.New(members, groupFinder(view, subnet.Tenant), subnet.Links)
		s.built = &policy{p, subnet.Links, payload.PackPolicy(p)}
	}
	return *s.built
}

func groupFinder(view store.Reader, tenant string) func(string) (cluster.SecurityGroup, bool) {
	return func(name string) (cluster.SecurityGroup, bool) {
		g, err := state.SecurityGroups.Find(view, tenant, name)
		return g, err == nil
	}
}

// observeSecurityGroups outdates the policies of the tenants whose groups a commit has changed.
func observeSecurityGroups(batch store.Commit, networks map[string]*network) {
	for row := range state.SecurityGroups.Changes(batch) {
		for _, n := range networks {
			if len(n.security.members) > 0 && (n.subnet.Tenant == row.Old.Tenant || n.subnet.Tenant == row.New.Tenant) {
				n.security.built = nil
				n.touch()
			}
		}
	}
}

const agentLacksGroups = "its CNCI's version cannot enforce security groups; upgrade ciao on the network node"

// unenforced says why the CNCI would not judge an instance by its groups if it started now; empty
// if it would. It compares with the rows, which may be newer than what was observed. The paths that
// a start names are at least as new as the CNCI's policy.
func (a *agent) unenforced(view store.Reader, i cluster.Instance) string {
	if len(i.Spec.SecurityGroups) > 0 && !a.enforces {
		return agentLacksGroups
	}
	address, members := state.IPv4Of(i.Addresses), map[string][]netip.Addr{}
	for _, group := range i.Spec.SecurityGroups {
		members[group] = []netip.Addr{address}
	}
	wanted := securitygroup.New(members, groupFinder(view, i.Tenant), nil).Groups
	if !slices.EqualFunc(a.applied.policy.GroupsOf(address), wanted, sameRules) {
		return "its CNCI has not yet applied the instance's security groups"
	}
	return ""
}

// enforcementReport notes whether an agent enforces security groups. If it has to and cannot, the
// result is an edit that warns the tenant, once.
func (a *agent) enforcementReport(subnet cluster.Subnet, enforces bool) []edit {
	upgraded := enforces && !a.enforces
	a.enforces = enforces
	switch {
	case a.applied == nil || a.applied.body.Policy == nil:
	case upgraded: // an older agent may have stored the configuration without its policy
		a.applied, a.warnedOfGroups = nil, false
		a.outdate()
	case !enforces && !a.warnedOfGroups && !a.applied.body.Standby:
		a.warnedOfGroups = true
		event := cluster.Event{
			Severity: cluster.Warning,
			Tenant:   subnet.Tenant,
			Reason:   "SecurityGroupsUnenforced",
			Message:  fmt.Sprintf("Instances with security groups do not start in subnet %s, and running ones are open through its gateway: %s.", subnet.Prefix, agentLacksGroups),
		}
		return []edit{{cost: 1, apply: func(tx store.Tx) (func(), error) { return nil, state.PutEvent(tx, event) }}}
	}
	return nil
}
