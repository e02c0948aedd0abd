package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// InstanceFilter chooses instances; empty fields choose all.
type InstanceFilter struct {
	State    string // one, or several separated by commas
	Workload string // name or id
	Node     string // id
	Labels   []string
	// names or ids; only for lists, because an owner replaces its deleted instances
	Service, Job string
}

func (f InstanceFilter) values() url.Values {
	return labelled(values("state", f.State, "workload", f.Workload, "node", f.Node, "service", f.Service, "job", f.Job), f.Labels)
}

// labelled adds labels, KEY=VALUE, of which things must have all.
func labelled(query url.Values, labels []string) url.Values {
	for _, label := range labels {
		query.Add("label", label)
	}
	return query
}

// CreateInstances creates instances, all or none.
func (c *Client) CreateInstances(ctx context.Context, request api.CreateInstances) ([]api.Instance, error) {
	created, err := exchange[api.List[api.Instance]](ctx, c, http.MethodPost, "instances", nil, request)
	return created.Items, err
}

// Instances lists instances.
func (c *Client) Instances(ctx context.Context, filter InstanceFilter) ([]api.Instance, error) {
	found, err := all[api.Instance](ctx, c, "instances", filter.values())
	if err == nil && filter.ignoredBy(found) {
		return nil, c.tooOld("services and jobs")
	}
	return found, err
}

// Matches reports whether the filter selects an instance. Service and Job must be names.
func (f InstanceFilter) Matches(i api.Instance) bool {
	is := func(wanted string, values ...string) bool { return wanted == "" || slices.Contains(values, wanted) }
	labels := map[string]string{}
	for _, label := range f.Labels {
		key, value, _ := strings.Cut(label, "=")
		labels[key] = value
	}
	return (f.State == "" || slices.Contains(strings.Split(f.State, ","), string(i.State))) && cluster.Labelled(i.Labels, labels) &&
		is(f.Workload, i.Workload, i.WorkloadID) && is(f.Node, i.Node) && is(f.Service, i.Service) && is(f.Job, i.Job)
}

// ignoredBy reports whether a list comes from a controller that knows no services and jobs.
func (f InstanceFilter) ignoredBy(found []api.Instance) bool {
	return len(found) > 0 && (f.Service != "" && found[0].Service == "" || f.Job != "" && found[0].Job == "")
}

// checkDeletion refuses the filters that a controller of release 0.4 or earlier would ignore.
func (f InstanceFilter) checkDeletion(search string) error {
	if slices.Contains(f.Labels, "") || search != "" && strings.TrimSpace(search) == "" {
		return failed(cluster.ErrInvalid, "a label or the search is empty; give it a value, or omit it")
	}
	if f.Service != "" || f.Job != "" {
		return failed(cluster.ErrInvalid, "instances cannot be deleted by service or job; scale the service, or delete the service or job")
	}
	return nil
}

// LabelInstance sets and removes labels of an instance. ErrConflict: it belongs to a service or
// job. ErrInvalid: a label is reserved; see [cluster.ReservedLabel].
func (c *Client) LabelInstance(ctx context.Context, ref string, change api.LabelInstance) (api.Instance, error) {
	return exchange[api.Instance](ctx, c, http.MethodPost, "instances/"+url.PathEscape(ref)+"/label", nil, change)
}

// Instance shows one, by id or name. No other call returns its environment and SSH keys.
func (c *Client) Instance(ctx context.Context, ref string) (api.Instance, error) {
	return get[api.Instance](ctx, c, "instances/"+url.PathEscape(ref), nil)
}

// Traces lists the ways of the latest commands to an instance, oldest first.
func (c *Client) Traces(ctx context.Context, ref string) ([]api.Trace, error) {
	return all[api.Trace](ctx, c, "instances/"+url.PathEscape(ref)+"/traces", nil)
}

// Usage lists what active instances use.
func (c *Client) Usage(ctx context.Context) ([]api.InstanceUsage, error) {
	return all[api.InstanceUsage](ctx, c, "usage", nil)
}

// StartInstance starts a stopped, exited or failed instance.
func (c *Client) StartInstance(ctx context.Context, ref string) (api.Instance, error) {
	return exchange[api.Instance](ctx, c, http.MethodPost, "instances/"+url.PathEscape(ref)+"/start", nil, nil)
}

// StopInstance stops an instance.
func (c *Client) StopInstance(ctx context.Context, ref string) (api.Instance, error) {
	return exchange[api.Instance](ctx, c, http.MethodPost, "instances/"+url.PathEscape(ref)+"/stop", nil, nil)
}

// DeleteInstance deletes an instance.
func (c *Client) DeleteInstance(ctx context.Context, ref string) (api.Instance, error) {
	return exchange[api.Instance](ctx, c, http.MethodDelete, "instances/"+url.PathEscape(ref), nil, nil)
}

// DeleteInstances deletes the tenant's matching instances, and returns their number. The zero
// filter matches all of them.
func (c *Client) DeleteInstances(ctx context.Context, filter InstanceFilter) (int, error) {
	if err := filter.checkDeletion(""); err != nil {
		return 0, err
	}
	deleted, err := exchange[api.Deleted](ctx, c, http.MethodDelete, "instances", filter.values(), nil)
	return deleted.Count, err
}

// CreateWorkload creates a workload.
func (c *Client) CreateWorkload(ctx context.Context, request api.CreateWorkload) (api.Workload, error) {
	return exchange[api.Workload](ctx, c, http.MethodPost, "workloads", nil, request)
}

// Workloads lists the tenant's and the public workloads.
func (c *Client) Workloads(ctx context.Context) ([]api.Workload, error) {
	return all[api.Workload](ctx, c, "workloads", nil)
}

// Workload shows one, by id or name.
func (c *Client) Workload(ctx context.Context, ref string) (api.Workload, error) {
	return get[api.Workload](ctx, c, "workloads/"+url.PathEscape(ref), nil)
}

// DeleteWorkload deletes a workload that no instance uses.
func (c *Client) DeleteWorkload(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, "workloads/"+url.PathEscape(ref), nil, nil, nil)
}

// CreateTenant creates a tenant.
func (c *Client) CreateTenant(ctx context.Context, request api.CreateTenant) (api.Tenant, error) {
	return exchange[api.Tenant](ctx, c, http.MethodPost, "tenants", nil, request)
}

// Tenants lists the tenants that the caller may act for.
func (c *Client) Tenants(ctx context.Context) ([]api.Tenant, error) {
	return all[api.Tenant](ctx, c, "tenants", nil)
}

// Tenant shows one, by id or name.
func (c *Client) Tenant(ctx context.Context, ref string) (api.Tenant, error) {
	return get[api.Tenant](ctx, c, "tenants/"+url.PathEscape(ref), nil)
}

// UpdateTenant changes what is not nil.
func (c *Client) UpdateTenant(ctx context.Context, ref string, update api.UpdateTenant) (api.Tenant, error) {
	return exchange[api.Tenant](ctx, c, http.MethodPatch, "tenants/"+url.PathEscape(ref), nil, update)
}

// DeleteTenant deletes a tenant that has no instances.
func (c *Client) DeleteTenant(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, "tenants/"+url.PathEscape(ref), nil, nil, nil)
}

// Quota shows what a tenant may hold, and holds.
func (c *Client) Quota(ctx context.Context, tenant string) (api.Quota, error) {
	return get[api.Quota](ctx, c, "tenants/"+url.PathEscape(tenant)+"/quota", nil)
}

// UpdateQuota sets the named limits.
func (c *Client) UpdateQuota(ctx context.Context, tenant string, update api.UpdateQuota) (api.Quota, error) {
	return exchange[api.Quota](ctx, c, http.MethodPut, "tenants/"+url.PathEscape(tenant)+"/quota", nil, update)
}

// Nodes lists the nodes that have all the labels, each KEY=VALUE; role may be compute, network or
// empty.
func (c *Client) Nodes(ctx context.Context, role string, labels ...string) ([]api.Node, error) {
	return all[api.Node](ctx, c, "nodes", labelled(values("role", role), labels))
}

// Node shows one, by id or host name.
func (c *Client) Node(ctx context.Context, ref string) (api.Node, error) {
	return get[api.Node](ctx, c, "nodes/"+url.PathEscape(ref), nil)
}

// EvacuateNode moves instances off a node and nothing new onto it. Those with local data stay. lost
// says that the node is gone for good.
func (c *Client) EvacuateNode(ctx context.Context, ref string, lost bool) (api.Node, error) {
	query := url.Values{}
	if lost {
		query.Set("lost", "true")
	}
	return exchange[api.Node](ctx, c, http.MethodPost, "nodes/"+url.PathEscape(ref)+"/evacuate", query, nil)
}

// EvacuateNodeDiscardingData is EvacuateNode that also moves instances with local data, and deletes
// that data: the root disks of VMs and the VOLUME directories of containers.
func (c *Client) EvacuateNodeDiscardingData(ctx context.Context, ref string) (api.Node, error) {
	query := url.Values{"discard_data": {"true"}}
	return exchange[api.Node](ctx, c, http.MethodPost, "nodes/"+url.PathEscape(ref)+"/evacuate", query, nil)
}

// EvacuateNodeWithData is EvacuateNode that also moves local data to other nodes: instances with
// their disks and volumes, and then detached volumes and snapshots. A repeated call retries failed
// moves at once. The option Restart is not supported.
func (c *Client) EvacuateNodeWithData(ctx context.Context, ref string, options cluster.MoveOptions) (api.Node, error) {
	query := url.Values{"with_data": {"true"}, "bandwidth": {strconv.FormatInt(options.Bandwidth, 10)}, "max_pause": {options.MaxPause.String()}}
	node, err := exchange[api.Node](ctx, c, http.MethodPost, "nodes/"+url.PathEscape(ref)+"/evacuate", query, nil)
	if err == nil && !node.WithData {
		err = fmt.Errorf("%w: the controller is too old to move data, and evacuates node %s without it; upgrade the controller", cluster.ErrConflict, ref)
	}
	return node, err
}

// RecoverNode marks a disconnected node as lost, and restores its data on other nodes from the
// latest backups. Node.Unrestored lists the data that has no backup.
func (c *Client) RecoverNode(ctx context.Context, ref string) (api.Node, error) {
	query := url.Values{"lost": {"true"}, "restore": {"true"}}
	return exchange[api.Node](ctx, c, http.MethodPost, "nodes/"+url.PathEscape(ref)+"/evacuate", query, nil)
}

// RestoreNode lets an evacuated node take instances again.
func (c *Client) RestoreNode(ctx context.Context, ref string) (api.Node, error) {
	return exchange[api.Node](ctx, c, http.MethodPost, "nodes/"+url.PathEscape(ref)+"/restore", nil, nil)
}

// RevokeNode locks a node out for good. A connected one needs force.
func (c *Client) RevokeNode(ctx context.Context, ref string, force bool) (api.Node, error) {
	query := url.Values{"force": {strconv.FormatBool(force)}}
	return exchange[api.Node](ctx, c, http.MethodPost, "nodes/"+url.PathEscape(ref)+"/revoke", query, nil)
}

// DeleteNode forgets a node that is not connected and has nothing.
func (c *Client) DeleteNode(ctx context.Context, ref string) error {
	return c.call(ctx, http.MethodDelete, "nodes/"+url.PathEscape(ref), nil, nil, nil)
}

// CNCIs lists the CNCIs of the tenant's subnets.
func (c *Client) CNCIs(ctx context.Context) ([]api.CNCI, error) {
	return all[api.CNCI](ctx, c, "cncis", nil)
}

// CNCI shows one, by id.
func (c *Client) CNCI(ctx context.Context, id string) (api.CNCI, error) {
	return get[api.CNCI](ctx, c, "cncis/"+url.PathEscape(id), nil)
}

// EventFilter chooses events; empty fields choose all.
type EventFilter struct {
	Instance string // id or name
	Node     string // id
	Service  string // id or name; includes the events of its instances
}

// Events lists what happened, oldest first.
func (c *Client) Events(ctx context.Context, filter EventFilter) ([]api.Event, error) {
	return all[api.Event](ctx, c, "events", values("instance", filter.Instance, "node", filter.Node, "service", filter.Service))
}

// ClearTenantEvents deletes one tenant's events and returns their number.
func (c *Client) ClearTenantEvents(ctx context.Context, tenant string) (int, error) {
	deleted, err := exchange[api.Deleted](ctx, c, http.MethodDelete, "tenants/"+url.PathEscape(tenant)+"/events", nil, nil)
	if noSuchRoute(err) {
		return 0, c.tooOld("deleting one tenant's events")
	}
	return deleted.Count, err
}

// ClearEvents deletes all events, whichever tenant the client acts for, and returns their number.
func (c *Client) ClearEvents(ctx context.Context) (int, error) {
	deleted, err := exchange[api.Deleted](ctx, c.ForTenant(""), http.MethodDelete, "events", nil, nil)
	return deleted.Count, err
}
