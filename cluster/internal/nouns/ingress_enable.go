package nouns

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// ingressPatience is how long EnableIngress waits for the nodes.
const ingressPatience = 15 * time.Second

// EnableIngress sets the nodes, and waits for their verdicts. If the ingress was disabled and works
// on none of them, it is disabled again.
func EnableIngress(ctx context.Context, c *client.Client, update api.UpdateIngress, note func(string)) (after api.Ingress, err error) {
	before, err := c.Ingress(ctx)
	if err != nil {
		return after, err
	}
	if after, err = c.UpdateIngress(ctx, update); err != nil {
		return after, err
	}
	connecting := func(n api.IngressNode) bool { return n.State != cluster.RouteServing && n.Reason == "" }
	waiting, cancel := context.WithTimeout(ctx, ingressPatience)
	defer cancel()
	// A tenant's watch lacks the nodes' reports, even if an operator opens it.
	err = c.ForTenant("").OnChange(waiting, []string{"ingress"}, func() (bool, error) {
		now, err := c.Ingress(ctx)
		if err == nil {
			after = now
		}
		return err == nil && !slices.ContainsFunc(after.Nodes, connecting), err
	})
	if errors.Is(err, context.DeadlineExceeded) && after.Enabled {
		note("not all nodes have answered yet; check them with `ciao show ingress`")
	} else if err != nil {
		return after, err
	}
	problems := IngressProblems(after)
	switch {
	case problems == "":
		return after, nil
	case before.Enabled || slices.ContainsFunc(after.Nodes, func(n api.IngressNode) bool { return n.State == cluster.RouteServing || connecting(n) }):
		return after, fmt.Errorf("the ingress is enabled, with a problem: %w: %s", cluster.ErrConflict, problems)
	}
	if _, err := c.UpdateIngress(ctx, api.UpdateIngress{Nodes: &[]string{}}); err != nil {
		return after, fmt.Errorf("the ingress does not work (%s), and could not be disabled again: %w", problems, err)
	}
	return after, fmt.Errorf("the ingress stays disabled: %w: %s", cluster.ErrConflict, problems)
}
