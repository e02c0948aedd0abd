package grant

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

const (
	checkTimeout   = 25 * time.Second // a node gives up sooner, and says why
	parallelChecks = 8
	maxWarnings    = 8 // of one node
)

// Check has each node check the resource of a grant, and returns what they have found. A directory
// must not overlap the reserved paths, through whatever links or mounts.
func Check(ctx context.Context, run task.Runner, g cluster.Grant, nodes []cluster.Node, reserved ...string) ([]cluster.GrantNode, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var all []cluster.GrantNode
	for some := range slices.Chunk(nodes, parallelChecks) {
		found, failures := make([]cluster.GrantNode, len(some)), make([]error, len(some))
		var checks sync.WaitGroup
		for k, n := range some {
			checks.Go(func() { found[k], failures[k] = checkOn(ctx, run, g, n, reserved...) })
		}
		checks.Wait()
		if err := cmp.Or(failures...); err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

func checkOn(ctx context.Context, run task.Runner, g cluster.Grant, n cluster.Node, reserved ...string) (found cluster.GrantNode, err error) {
	name := state.NodeName(n)
	switch {
	case n.State == cluster.NodeMissing:
		return found, state.Conflictf("node %s is not connected, so it cannot check %q; try again when it is back", name, g.Source())
	case !slices.Contains(n.Roles, cluster.Compute) || !slices.Contains(n.Kinds, cluster.KindContainer):
		return found, state.Conflictf("node %s runs no containers, and only they can use grants; name another node", name)
	case !slices.Contains(n.Features, cluster.FeatureHostResources):
		return found, state.Conflictf("node %s does not support grants; upgrade ciao there", name)
	}
	result, err := run(ctx, n.ID, task.Request{Tenant: g.Tenant, CheckGrant: &g.HostResource, Reserved: reserved}, nil)
	if err != nil && ctx.Err() != nil {
		return found, fmt.Errorf("%w: node %s has not checked %q within %s; make sure that its disk answers, and try again",
			cluster.ErrTimeout, name, g.Source(), checkTimeout)
	}
	found = cluster.GrantNode{Node: n.ID, MountPoint: result.Grant.MountPoint, MountRoot: result.Grant.MountRoot, Identity: result.Grant.Identity}
	for _, warning := range result.Grant.Warnings[:min(len(result.Grant.Warnings), maxWarnings)] {
		found.Warnings = append(found.Warnings, state.Clip(warning))
	}
	return found, cluster.Wrap(err, "node %s", name)
}
