// Package tenant tests tenant management and authorisation.
package tenant

import (
	"context"
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "tenant", Summary: "tenant management and authorisation", Tests: []bat.Test{
		{
			Name:        "Life",
			Summary:     "An operator creates, lists, shows, changes and deletes a tenant.",
			Description: "Uses the CLI to create a tenant with a subnet size and a permission, and to change its name, size and permission.",
			Expected:    "Each value is read back. A duplicate name is refused. After deletion the tenant is not found.",
			Run:         life,
		},
		{
			Name:        "DeleteInUse",
			Summary:     "A tenant with instances cannot be deleted.",
			Description: "Tries to delete a tenant that has an instance, then deletes the instance and the tenant.",
			Expected:    "The first attempt is a conflict and leaves the instance running. The second succeeds.",
			Run:         deleteInUse,
		},
		{
			Name:        "CNCI",
			Summary:     "A tenant's network has a CNCI that only this tenant sees.",
			Description: "Starts an instance, and lists the CNCIs as its tenant and as another.",
			Expected:    "One active CNCI for the instance's subnet, on a network node, with an underlay address. The other tenant sees none.",
			Run:         cnci,
		},
		{
			Name:        "Closed",
			Summary:     "Users cannot see or change another tenant's objects.",
			Description: "As a user, tries to show, stop, start and delete another tenant's instance, to read its workload, CNCI and quota, and to act for it.",
			Expected:    "Each attempt returns not found, and the instance keeps running.",
			Run:         closed,
		},
		{
			Name:        "Operators",
			Summary:     "Users cannot run operator commands.",
			Description: "As a user, tries to create, change and delete a tenant, change a quota, create a public workload and list nodes.",
			Expected:    "Each attempt is not permitted (exit code 5), and nothing changes.",
			Run:         operators,
		},
		{
			Name:        "ClusterWide",
			Summary:     "Requests that would wipe data of all tenants are refused.",
			Description: "Clears the events as a user, and runs `ciao delete instance --all` as an operator without naming a tenant.",
			Expected:    "The first is not permitted; the second exits with code 2.",
			Alone:       true,
			Disruptive:  "deletes all instances and events if the product is faulty",
			Run:         clusterWide,
		},
	}}
}

func life(ctx context.Context, t *bat.T) {
	first, second := t.Name("life"), t.Name("life")
	t.Cleanup(func(ctx context.Context) {
		for _, name := range []string{first, second} {
			if err := t.Cluster.Operator.DeleteTenant(ctx, name); err != nil && !errors.Is(err, cluster.ErrNotFound) {
				t.Errorf("delete tenant %s: %v", name, err)
			}
		}
	})
	var made, changed api.Tenant
	t.Ciao(ctx, "", "create", "tenant", first, "--cidr-prefix-size", "20", "--create-privileged-containers", "-o", "json").JSON(t, "create tenant", &made)
	if made.ID == "" || made.Name != first || made.SubnetBits != 20 || !made.PrivilegedContainers {
		t.Errorf("the new tenant is %+v", made)
	}
	all, err := t.Cluster.Operator.Tenants(ctx)
	t.Need(err, "list tenants")
	if !slices.ContainsFunc(all, func(one api.Tenant) bool { return one == made }) {
		t.Errorf("the new tenant %+v is not listed", made)
	}
	t.Ciao(ctx, "", "create", "tenant", first).Refuses(t, "a second tenant of that name", 4, first)
	t.Ciao(ctx, "", "update", "tenant", first, "--name", second, "--cidr-prefix-size", "28", "--create-privileged-containers=false", "-o", "json").JSON(t, "update tenant", &changed)
	if shown, err := t.Cluster.Operator.Tenant(ctx, made.ID); err != nil || shown.Name != second || shown.SubnetBits != 28 || shown.PrivilegedContainers {
		t.Errorf("after the change the tenant is %+v (%v)", shown, err)
	}
	t.Ciao(ctx, "", "update", "tenant", second, "--cidr-prefix-size", "31").Refuses(t, "a subnet size out of range", 2, "subnet_bits")
	t.Ciao(ctx, "", "delete", "tenant", second).Works(t, "delete tenant")
	t.Ciao(ctx, "", "show", "tenant", made.ID).Refuses(t, "a deleted tenant", 3, made.ID)
}

func deleteInUse(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	instance := tenant.Sleepers(ctx, "in-the-way")[0]
	if err := t.Cluster.Operator.DeleteTenant(ctx, tenant.ID); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("delete with an instance: %v, expected a conflict", err)
	}
	if now := tenant.Get(ctx, instance.ID); now.State != cluster.Active {
		t.Errorf("the instance is %s after the refused delete", now.State)
	}
	tenant.Delete(ctx, instance)
	t.Need(t.Cluster.Operator.DeleteTenant(ctx, tenant.ID), "delete the tenant without instances")
}

func cnci(ctx context.Context, t *bat.T) {
	tenant, other := t.Tenant(ctx), t.Tenant(ctx)
	instance := tenant.Sleepers(ctx, "one")[0]
	var found []api.CNCI
	t.Until(ctx, bat.SettleTime, "an active CNCI with an address on the underlay", func(ctx context.Context) (bool, string) {
		var err error
		if found, err = tenant.API.CNCIs(ctx); err != nil || len(found) != 1 {
			return false, "not one CNCI"
		}
		return found[0].State == cluster.Active && found[0].Underlay != "", string(found[0].State) + " " + found[0].Reason
	})
	one := found[0]
	if one.Tenant != tenant.ID || one.Subnet != instance.Subnet || !one.Prefix.Contains(instance.Addresses[0]) {
		t.Errorf("the CNCI %+v does not belong to tenant %s and subnet %s of address %s", one, tenant.ID, instance.Subnet, instance.Addresses[0])
	}
	if node, err := t.Cluster.Operator.Node(ctx, one.Node); err != nil || !slices.Contains(node.Roles, cluster.Network) {
		t.Errorf("the CNCI's node %q is not a network node: %+v (%v)", one.Node, node.Roles, err)
	}
	if foreign, err := other.API.CNCIs(ctx); err != nil || len(foreign) != 0 {
		t.Errorf("another tenant sees %d CNCIs (%v)", len(foreign), err)
	}
	if _, err := other.API.CNCI(ctx, one.ID); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("another tenant asks for the CNCI: %v, expected not found", err)
	}
	if _, err := tenant.API.Instance(ctx, one.ID); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("the CNCI as an instance of the tenant: %v, expected not found", err)
	}
}

func closed(ctx context.Context, t *bat.T) {
	_, c := t.User(ctx)
	other := t.Tenant(ctx)
	instance := other.Sleepers(ctx, t.Name("secret"))[0]
	cncis, err := other.API.CNCIs(ctx)
	t.Need(err, "list CNCIs")
	attempts := map[string]error{}
	_, attempts["show the instance"] = c.Instance(ctx, instance.ID)
	_, attempts["show the instance by name"] = c.Instance(ctx, instance.Name)
	_, attempts["stop the instance"] = c.StopInstance(ctx, instance.ID)
	_, attempts["start the instance"] = c.StartInstance(ctx, instance.ID)
	_, attempts["delete the instance"] = c.DeleteInstance(ctx, instance.ID)
	_, attempts["show the workload"] = c.Workload(ctx, instance.WorkloadID)
	attempts["delete the workload"] = c.DeleteWorkload(ctx, instance.WorkloadID)
	_, attempts["create an instance of the workload"] = c.CreateInstances(ctx, api.CreateInstances{Workload: instance.WorkloadID})
	_, attempts["show the tenant"] = c.Tenant(ctx, other.ID)
	_, attempts["show the tenant's quota"] = c.Quota(ctx, other.ID)
	_, attempts["act for the tenant"] = c.ForTenant(other.ID).Instances(ctx, client.InstanceFilter{})
	// The user may be real. No instance has this label, so a faulty cluster deletes nothing either.
	none := client.InstanceFilter{Labels: []string{"bat=" + t.Name("none")}}
	_, attempts["delete instances as the tenant"] = c.ForTenant(other.Name).DeleteInstances(ctx, none)
	for _, one := range cncis {
		_, attempts["show the CNCI"] = c.CNCI(ctx, one.ID)
	}
	for what, err := range attempts {
		if !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("%s of another tenant: %v, expected not found", what, err)
		}
	}
	own, err := c.Instances(ctx, client.InstanceFilter{})
	t.Need(err, "list the user's own instances")
	if slices.ContainsFunc(own, func(i api.Instance) bool { return i.ID == instance.ID }) {
		t.Errorf("another tenant's instance is listed")
	}
	if now := other.Get(ctx, instance.ID); now.State != cluster.Active || now.Desired != cluster.WantActive {
		t.Errorf("the instance is %s, wanted %s, after the attempts", now.State, now.Desired)
	}
}

func operators(ctx context.Context, t *bat.T) {
	user, c := t.User(ctx)
	other := t.Tenant(ctx)
	name := t.Name("forbidden")
	public := t.Cluster.Sleeper(name)
	public.Visibility = cluster.Public
	attempts := map[string]error{}
	_, attempts["create a tenant"] = c.CreateTenant(ctx, api.CreateTenant{Name: name})
	attempts["delete a tenant"] = c.DeleteTenant(ctx, other.ID)
	_, attempts["change a tenant"] = c.UpdateTenant(ctx, other.ID, api.UpdateTenant{Name: &name})
	_, attempts["change a quota"] = c.UpdateQuota(ctx, other.ID, api.UpdateQuota{Limits: map[string]string{api.QuotaInstances: "1"}})
	_, attempts["create a public workload"] = c.CreateWorkload(ctx, public)
	_, attempts["list nodes"] = c.Nodes(ctx, "")
	for what, err := range attempts {
		if !errors.Is(err, cluster.ErrPermission) {
			t.Errorf("%s as a user: %v, expected not permitted", what, err)
		}
	}
	t.CiaoAs(ctx, user, "list", "nodes").Refuses(t, "list nodes as a user", 5, "operator")
	if now, err := t.Cluster.Operator.Tenant(ctx, other.ID); err != nil || now != other.Tenant {
		t.Errorf("the tenant changed to %+v (%v)", now, err)
	}
}

func clusterWide(ctx context.Context, t *bat.T) {
	_, c := t.User(ctx)
	if _, err := c.ClearEvents(ctx); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("clear the events as a user: %v, expected not permitted", err)
	}
	t.Ciao(ctx, "", "delete", "instance", "--all").Refuses(t, "delete --all without a tenant", 2, "tenant")
}
