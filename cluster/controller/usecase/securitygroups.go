package usecase

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/securitygroup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// DeleteSecurityGroup deletes a security group that nothing uses.
func (c *Controller) DeleteSecurityGroup(ctx context.Context, scope, ref string, match ...Tag) error {
	_, err := ChangeRow(ctx, c, state.SecurityGroups, scope, ref, match, func(tx store.Tx, g *cluster.SecurityGroup) error {
		return securitygroup.Delete(tx, *g)
	})
	return err
}

// SetSecurityGroupMember adds an instance to a security group, or removes it if member is false.
func (c *Controller) SetSecurityGroupMember(ctx context.Context, scope, ref, instance string, member bool) (changed cluster.Instance, err error) {
	change := securitygroup.Detach
	if member {
		change = securitygroup.Attach
	}
	g, err := FindRow(ctx, c, state.SecurityGroups, scope, ref)
	if err != nil {
		return changed, err
	}
	if err := c.UnfoldInstance(ctx, g.Tenant, instance); err != nil {
		return changed, err
	}
	_, err = ChangeRow(ctx, c, state.SecurityGroups, g.Tenant, g.ID, nil, func(tx store.Tx, g *cluster.SecurityGroup) (err error) {
		changed, err = change(tx, *g, instance)
		return err
	})
	return changed, err
}
