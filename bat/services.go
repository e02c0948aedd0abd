package bat

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// WebPort is where a [Cluster.WebServer] listens.
const WebPort = 8080

// WebServer is a workload of any kind that answers with a text, at / and at /NAME/. It has a health
// check, and finishes open requests on SIGTERM.
func (c *Cluster) WebServer(kind cluster.Kind, name, text string) api.CreateWorkload {
	const script = `mkdir -p /tmp/www/%s; cd /tmp/www; echo %q | tee index.html >%[1]s/index.html
trap 'sleep 0.2; exit 0' TERM; busybox httpd -f -p %[3]d & wait`
	server := c.WithBusybox(c.recipe(kind, name, fmt.Sprintf(script, name, text, WebPort)))
	server.Requirements.VCPUs = max(server.Requirements.VCPUs, ProbeVCPUs)
	server.Health = c.Health(cluster.Health{Port: WebPort})
	return server
}

// QuickUpdate returns the policy with no pause between instances, and with a default deadline that
// follows the time scale.
func (c *Cluster) QuickUpdate(policy cluster.UpdatePolicy) cluster.UpdatePolicy {
	policy.Stable = new(cluster.Duration(0))
	policy.Deadline = cmp.Or(policy.Deadline, cluster.Duration(c.Scale(time.Duration(cluster.DefaultDeadline))))
	return policy
}

// Serve creates or updates a service with the workload's name, and returns it when it is ready.
func (n *Tenant) Serve(ctx context.Context, workload api.CreateWorkload, request api.PutService) api.Service {
	n.provide(ctx, workload.Image)
	request.Workload, request.Recipe, request.Update = workload.Name, &workload, n.t.Cluster.QuickUpdate(request.Update)
	_, err := n.API.PutService(ctx, workload.Name, request)
	n.t.Need(err, "put service %s", workload.Name)
	service, err := n.API.Service(ctx, workload.Name)
	n.t.Need(err, "show service %s", workload.Name)
	ready, err := n.API.WaitServices(ctx, []client.ServiceGoal{{Name: service.Name, Revision: service.Revision}}, nil)
	n.t.Need(err, "wait for service %s", service.Name)
	return ready[0]
}

// InstanceOf returns the first instance of a service.
func (n *Tenant) InstanceOf(ctx context.Context, service string) api.Instance {
	found, err := n.API.Instances(ctx, client.InstanceFilter{Service: service})
	n.t.Need(err, "list the instances of service %s", service)
	if len(found) == 0 {
		n.t.Fatalf("service %s has no instance", service)
	}
	return found[0]
}
