package bat

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/arch"
)

// Tenant is a temporary tenant of one test, for which the operator acts. Its methods end the test
// on errors.
type Tenant struct {
	api.Tenant
	API *client.Client // acts for it

	t        *T
	launched int

	mu       sync.Mutex
	uploaded []string // names of our images that it has
}

// Tenant creates a tenant that is deleted with the test.
func (t *T) Tenant(ctx context.Context) *Tenant { return t.TenantAs(ctx, api.CreateTenant{}) }

// TenantAs creates a tenant that is deleted with the test; an empty name is generated.
func (t *T) TenantAs(ctx context.Context, request api.CreateTenant) *Tenant {
	c := t.Cluster
	if request.Name == "" {
		request.Name = t.Name("tenant")
	}
	created, err := c.Operator.CreateTenant(ctx, request)
	t.Need(err, "create tenant %s", request.Name)
	t.Cleanup(func(ctx context.Context) {
		if err := c.remove(ctx, created.ID); err != nil {
			t.Errorf("remove tenant %s: %v", created.Name, err)
		}
	})
	c.tenants.Store(created.ID, true)
	t.mu.Lock()
	t.tenants = append(t.tenants, created.ID)
	t.mu.Unlock()
	return &Tenant{Tenant: created, API: c.Operator.ForTenant(created.ID), t: t}
}

// Name generates a unique name that identifies the run. what is one lower-case word.
func (t *T) Name(what string) string {
	return fmt.Sprintf("%s-%s-%d", t.Cluster.Run, what, t.Cluster.made.Add(1))
}

// Container is a workload that runs a shell script in the image that the tests use.
func (c *Cluster) Container(name, script string) api.CreateWorkload {
	return api.CreateWorkload{
		Name: name, Kind: cluster.KindContainer, Image: c.busybox.name, Pull: c.busybox.pull, Command: []string{"sh", "-c", script},
		Requirements: api.Requirements{VCPUs: 0.05, MemoryMiB: 16}, StopGrace: "2s",
	}
}

// sleeping sleeps, and exits at once on SIGTERM.
const sleeping = `trap 'exit 0' TERM; while :; do sleep 3600 & wait $!; done`

// Sleeper is a workload that sleeps until it is stopped.
func (c *Cluster) Sleeper(name string) api.CreateWorkload { return c.Container(name, sleeping) }

// Recipe is a workload of the test's kind that runs a shell script: a VM runs it after booting,
// and keeps running afterwards.
func (t *T) Recipe(name, script string) api.CreateWorkload {
	return t.Cluster.recipe(t.Kind, name, script)
}

func (c *Cluster) recipe(kind cluster.Kind, name, script string) api.CreateWorkload {
	recipe := c.Container(name, script)
	switch kind {
	case cluster.KindProcess: // its shell is the node's
		recipe.Kind, recipe.Image, recipe.Pull = cluster.KindProcess, "", ""
	case cluster.KindVM:
		recipe = c.machine(name)
		recipe.CloudInit = "#!/bin/sh\n" + script + "\n"
	}
	return recipe
}

// machine is a workload of virtual machines that idle until they are stopped.
func (c *Cluster) machine(name string) api.CreateWorkload {
	return api.CreateWorkload{
		Name: name, Kind: cluster.KindVM, Image: c.tiny.name, Requirements: api.Requirements{VCPUs: 1, MemoryMiB: max(96, arch.Host().MinMemoryMiB)}, StopGrace: "2s",
	}
}

// Sleeper is a workload of the test's kind that sleeps until it is stopped.
func (t *T) Sleeper(name string) api.CreateWorkload { return t.Cluster.SleeperOf(t.Kind, name) }

// SleeperOf is a workload of any kind that sleeps until it is stopped.
func (c *Cluster) SleeperOf(kind cluster.Kind, name string) api.CreateWorkload {
	if kind == cluster.KindVM {
		return c.machine(name)
	}
	return c.recipe(kind, name, sleeping)
}

// Failing is a workload of the test's kind whose instances fail, and part of the expected reason.
func (t *T) Failing(name string) (failing api.CreateWorkload, words string) {
	failing = t.Sleeper(name)
	if t.Kind == cluster.KindVM { // it has no command, so make placement fail
		failing.Requirements.MemoryMiB = cluster.MaxMemoryMiB
		return failing, "memory"
	}
	failing.Command = []string{"/no/such/command"}
	return failing, failing.Command[0]
}

// Workload creates a workload of the tenant.
func (n *Tenant) Workload(ctx context.Context, request api.CreateWorkload) api.Workload {
	n.provide(ctx, request.Image)
	created, err := n.API.CreateWorkload(ctx, request)
	n.t.Need(err, "create workload %s", request.Name)
	return created
}

// Sleepers creates instances that wait, and returns them when they are active.
func (n *Tenant) Sleepers(ctx context.Context, names ...string) []api.Instance {
	n.ensureSleeper(ctx)
	var created []api.Instance
	for _, name := range names {
		created = append(created, n.Create(ctx, api.CreateInstances{Workload: "sleeper", Name: name})...)
	}
	return n.Active(ctx, created)
}

// ManySleepers creates count instances that wait by one request, and returns them when they are
// active.
func (n *Tenant) ManySleepers(ctx context.Context, stem string, count int) []api.Instance {
	n.ensureSleeper(ctx)
	return n.Active(ctx, n.Create(ctx, api.CreateInstances{Workload: "sleeper", Name: stem, Count: count}))
}

func (n *Tenant) ensureSleeper(ctx context.Context) {
	if n.launched++; n.launched == 1 {
		n.Workload(ctx, n.t.Sleeper("sleeper"))
	}
}

// Create creates instances and returns them as they were recorded.
func (n *Tenant) Create(ctx context.Context, request api.CreateInstances) []api.Instance {
	created, err := n.API.CreateInstances(ctx, request)
	n.t.Need(err, "create instances of %s", request.Workload)
	return created
}

// Launch creates a workload and an instance of it, and returns that when it is active.
func (n *Tenant) Launch(ctx context.Context, workload api.CreateWorkload, name string) api.Instance {
	n.Workload(ctx, workload)
	return n.Active(ctx, n.Create(ctx, api.CreateInstances{Workload: workload.Name, Name: name}))[0]
}

// Active waits until instances run.
func (n *Tenant) Active(ctx context.Context, instances []api.Instance) []api.Instance {
	return n.Await(ctx, instances, LaunchTime, client.Active)
}

// Await waits until reached is true of all instances.
func (n *Tenant) Await(ctx context.Context, instances []api.Instance, limit time.Duration, reached client.Reached) []api.Instance {
	ctx, cancel := context.WithTimeout(ctx, n.t.Cluster.Scale(limit))
	defer cancel()
	seen := map[string]cluster.State{}
	there, err := n.API.Wait(ctx, instances, reached, func(i api.Instance) {
		if seen[i.ID] != i.State {
			seen[i.ID] = i.State
			n.t.Logf("%s is %s %s", i.Name, i.State, strings.TrimSpace(i.Reason))
		}
	})
	n.t.Need(err, "wait")
	return there
}

// In is reached when an instance is in one of the states.
func In(states ...cluster.State) client.Reached {
	return func(instance api.Instance, gone bool) (bool, error) {
		if gone {
			return false, fmt.Errorf("instance %s: %w: it was deleted meanwhile", instance.Name, cluster.ErrNotFound)
		}
		return slices.Contains(states, instance.State), nil
	}
}

// Get shows an instance.
func (n *Tenant) Get(ctx context.Context, ref string) api.Instance {
	instance, err := n.API.Instance(ctx, ref)
	n.t.Need(err, "show instance %s", ref)
	return instance
}

// Stop stops an instance and returns it when it has stopped.
func (n *Tenant) Stop(ctx context.Context, instance api.Instance) api.Instance {
	_, err := n.API.StopInstance(ctx, instance.ID)
	n.t.Need(err, "stop instance %s", instance.Name)
	return n.Await(ctx, []api.Instance{instance}, StopTime, client.Inactive)[0]
}

// Start starts an instance and returns it when it is active.
func (n *Tenant) Start(ctx context.Context, instance api.Instance) api.Instance {
	started, err := n.API.StartInstance(ctx, instance.ID)
	n.t.Need(err, "start instance %s", instance.Name)
	return n.Active(ctx, []api.Instance{started})[0]
}

// Delete deletes instances and returns when they are gone.
func (n *Tenant) Delete(ctx context.Context, instances ...api.Instance) {
	for _, instance := range instances {
		_, err := n.API.Purging().DeleteInstance(ctx, instance.ID)
		n.t.Need(err, "delete instance %s", instance.Name)
	}
	n.Await(ctx, instances, GoneTime, client.Deleted)
}

// List lists the tenant's instances.
func (n *Tenant) List(ctx context.Context) []api.Instance {
	found, err := n.API.Instances(ctx, client.InstanceFilter{})
	n.t.Need(err, "list instances")
	return found
}

// CNCI is the one that serves the tenant's only subnet.
func (n *Tenant) CNCI(ctx context.Context) api.CNCI {
	cncis, err := n.API.CNCIs(ctx)
	n.t.Need(err, "list CNCIs")
	if cncis = slices.DeleteFunc(cncis, func(c api.CNCI) bool { return c.Standby }); len(cncis) != 1 {
		n.t.Fatalf("the tenant has %d CNCIs, expected 1", len(cncis))
	}
	return cncis[0]
}

// Limit sets a quota of the tenant.
func (n *Tenant) Limit(ctx context.Context, name, value string) {
	_, err := n.t.Cluster.Operator.UpdateQuota(ctx, n.ID, api.UpdateQuota{Limits: map[string]string{name: value}})
	n.t.Need(err, "set the quota of %s", name)
}

// Usage is what the tenant holds, by the names of quotas.
func (n *Tenant) Usage(ctx context.Context) map[string]float64 {
	quota, err := n.API.Quota(ctx, n.ID)
	n.t.Need(err, "show the quota")
	used := map[string]float64{}
	for _, item := range quota.Items {
		used[item.Name] = item.Used
	}
	return used
}

// UsesNothing fails the test if any instance, volume or external IP counts towards a quota.
func (n *Tenant) UsesNothing(ctx context.Context, when string) {
	used := n.Usage(ctx)
	for _, name := range []string{api.QuotaInstances, api.QuotaVCPUs, api.QuotaMemoryMiB, api.QuotaDiskMiB, api.QuotaVolumes, api.QuotaExternalIPs} {
		if used[name] != 0 {
			n.t.Errorf("%s: %g of the quota %s are used, expected none", when, used[name], name)
		}
	}
}
