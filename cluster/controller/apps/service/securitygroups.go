package service

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/securitygroup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// joinSecurityGroups gives an instance the groups of the current revision, whichever revision it
// runs. A slow or paused update must not leave an instance more open than its service.
func (p *planner) joinSecurityGroups(m *member) {
	if groups := p.service.Current.Spec.SecurityGroups; !slices.Equal(m.Spec.SecurityGroups, groups) && p.edit(m) {
		m.Spec.SecurityGroups = groups
	}
}

// checkSecurityGroups refuses a revision whose groups are gone, or would not be enforced. An
// instance joins groups where it runs, so placement does not check its node.
func (r *roster) checkSecurityGroups(tx store.Tx) error {
	s := r.service
	groups := s.Current.Spec.SecurityGroups
	if err := state.CheckSecurityGroups(tx, s.Tenant, groups); err != nil || len(groups) == 0 {
		return err
	}
	for _, m := range r.staying() {
		if slices.Equal(m.Spec.SecurityGroups, groups) {
			continue
		}
		if err := securitygroup.CheckEnforced(tx, m.Instance); err != nil {
			return cluster.Wrap(err, "instance %s", m.Name)
		}
	}
	return state.SerializeTenant(tx, s.Tenant) // conflicts with the deletion of a group
}

// keepComposeGroups gives the target of a Compose service's rollback the current groups. They stand
// for the networks of the whole project, so earlier ones would open the service, or cut it off.
func keepComposeGroups(s cluster.Service, target *cluster.Revision) {
	if IsCompose(s) {
		target.Spec.SecurityGroups = s.Current.Spec.SecurityGroups
	}
}

// regrouping says how a rollback changes the service's groups. It is empty if they stay.
func regrouping(s cluster.Service, target cluster.Revision) string {
	keepComposeGroups(s, &target)
	list := func(r cluster.Revision) string {
		return strings.Join(slices.Sorted(slices.Values(r.Spec.SecurityGroups)), ", ")
	}
	from, to := list(s.Current), list(target)
	if from == to {
		return ""
	}
	return fmt.Sprintf("changes its security groups from %s to %s", cmp.Or(from, "none"), cmp.Or(to, "none"))
}

// IsCompose reports whether a Compose file has made a service.
func IsCompose(s cluster.Service) bool {
	return s.Spec.Project != "" && s.Spec.Labels[cluster.ComposeProjectLabel] == s.Spec.Project
}
