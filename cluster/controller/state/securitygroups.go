package state

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// SecurityGroups are referred to by name, from workloads, instances and each other's rules.
var SecurityGroups = own(Noun[cluster.SecurityGroup]{
	Table:   "security-groups",
	Word:    "security group",
	Meta:    func(g cluster.SecurityGroup) Meta { return Meta{ID: g.ID, Tenant: g.Tenant, Name: g.Name} },
	Bound:   Bound{Rows: cluster.MaxTenantSecurityGroups, Bytes: 1 << 20},
	Cascade: DeleteWithTenant,
})

// BySecurityGroup is the index of instances by TENANT/GROUP. Its tallies count the members.
const BySecurityGroup = "security-group"

var bySecurityGroup = store.Index[cluster.Instance]{
	Name: BySecurityGroup,
	Keys: func(i cluster.Instance) (keys []string) {
		for _, name := range i.Spec.SecurityGroups {
			keys = append(keys, i.Tenant+"/"+name)
		}
		return keys
	},
	Weigh: one[cluster.Instance],
}

// CheckSecurityGroups returns ErrNotFound if a tenant lacks one of them. Otherwise it protects
// them in a transaction, so that no instance becomes a member of a deleted group.
func CheckSecurityGroups(r store.Reader, tenant string, names []string) error {
	for _, name := range names {
		if _, err := SecurityGroups.Find(r, tenant, name); err != nil {
			return fmt.Errorf("%w; declare it under security_groups in a manifest, and run `ciao apply`", err)
		}
	}
	return nil
}

// hasGroupMembers reports whether an instance of a subnet is in a security group.
func hasGroupMembers(r store.Reader, tenant, subnet string) bool {
	if SecurityGroups.Any.Stored(r, tenant).Rows == 0 {
		return false
	}
	for i := range Instances.By(r, bySubnet, subnet) {
		if len(i.Spec.SecurityGroups) > 0 {
			return true
		}
	}
	return false
}
