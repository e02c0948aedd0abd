package bat

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster/client"
)

// protected says why tests must not affect anything outside their own tenants now, or returns "".
// It is asked before each such test, because users may arrive during a run.
func (t *T) protected(ctx context.Context) string {
	c := t.Cluster
	switch {
	case c.Disruptive:
		return ""
	case c.Directory == "":
		return "this is not a local singlevm cluster"
	}
	instances, err := c.Operator.Instances(ctx, client.InstanceFilter{})
	t.Need(err, "look for other tenants' instances")
	for _, instance := range instances {
		if !c.Owns(instance.Tenant) {
			return fmt.Sprintf("the cluster has another tenant's instance (%s)", instance.Name)
		}
	}
	volumes, err := c.Operator.Volumes(ctx)
	t.Need(err, "look for other tenants' volumes")
	for _, volume := range volumes {
		if !c.Owns(volume.Tenant) && volume.Node != "" {
			return fmt.Sprintf("a node has another tenant's volume (%s)", volume.Name)
		}
	}
	return ""
}

// skipIfDisruptive skips a disruptive test on a protected cluster.
func (t *T) skipIfDisruptive(ctx context.Context, effect string) {
	if effect == "" {
		return
	}
	if why := t.protected(ctx); why != "" {
		t.Skipf("it %s, and %s; --disruptive runs it anyway", effect, why)
	}
}

// mustBeMarked guards the helpers that break things, so that a new test cannot forget the mark.
func (t *T) mustBeMarked() {
	if !t.disruptive {
		t.Fatalf("this test affects nodes or daemons, but its field Disruptive is empty")
	}
}

// Owns reports whether this run created a tenant.
func (c *Cluster) Owns(tenant string) bool {
	_, found := c.tenants.Load(tenant)
	return found
}
