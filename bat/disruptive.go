package bat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/ciaocloud/ciao/cluster/client"
)

// protected says why tests must not affect anything outside their own tenants now, or returns "".
// It is asked before each such test and each disruptive act, because users may arrive at any time.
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

// beforeDisruption is the last step before every act that can harm other users. It skips the test
// if one has arrived since the test began.
func (t *T) beforeDisruption(ctx context.Context, act string) {
	t.mustBeMarked()
	t.skipIfDisruptive(ctx, "was about to "+act)
}

// disruptsNode reports whether the arguments of ciao evacuate or delete a node.
func disruptsNode(args []string) bool {
	return slices.Contains(args, "evacuate") || slices.Contains(args, "delete") && slices.Contains(args, "node")
}

// Evacuate starts to evacuate a node, or marks it as lost.
func (t *T) Evacuate(ctx context.Context, node string, lost bool) {
	t.beforeDisruption(ctx, "evacuate node "+node)
	_, err := t.Cluster.Operator.EvacuateNode(ctx, node, lost)
	t.Need(err, "evacuate node %s", node)
}

// Kill sends SIGKILL to local processes of the cluster. It skips the test if that is not permitted.
func (t *T) Kill(ctx context.Context, what string, pids ...int) {
	t.beforeDisruption(ctx, "kill the "+what)
	for _, pid := range pids {
		process, err := os.FindProcess(pid)
		if err == nil {
			err = process.Kill()
			_ = process.Release()
		}
		if errors.Is(err, os.ErrPermission) {
			t.Skipf("killing daemons needs root")
		}
		if !errors.Is(err, os.ErrProcessDone) {
			t.Need(err, "kill the %s, process %d", what, pid)
		}
		t.Logf("killed the %s, process %d", what, pid)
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
