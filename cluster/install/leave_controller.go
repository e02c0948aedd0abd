package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/wait"
)

// demoteLimit is how long a machine that leaves by force waits for its demotion.
const demoteLimit = 20 * time.Second

// lastController reports whether the cluster ends with this machine. If no controller answers, the
// addresses that the machine has learned decide.
func (m Machine) lastController(ctx context.Context, settings config.Cluster) bool {
	if hasKey := exists(m.pki().CAKeyFile()); !hasKey || !settings.Replicated() {
		return hasKey
	}
	ctx, cancel := context.WithTimeout(ctx, scaled(dialLimit))
	defer cancel()
	id, _ := m.member().ID() // a later step reports a damaged certificate
	if root, err := client.New(operatorConfig(settings, apiAddress(settings))); err == nil {
		defer root.Close()
		if all, err := root.Controllers(ctx); err == nil {
			return !slices.ContainsFunc(all, func(c api.Controller) bool {
				return c.ID != id && (c.Role == cluster.ControllerVoter || c.Role == cluster.ControllerLearner)
			})
		}
	}
	return len(otherAPIs(settings)) == 0
}

// demote is [Demote] for this machine, if it is one of several controllers.
func (m Machine) demote(ctx context.Context, settings config.Cluster, limit time.Duration) error {
	if !settings.Replicated() || !exists(m.AdminFile()) {
		return nil
	}
	id, err := m.member().ID()
	if err != nil {
		return err
	}
	root, err := client.New(operatorConfig(settings, apiAddress(settings)))
	if err != nil {
		return err
	}
	defer root.Close()
	ctx, cancel := context.WithTimeout(ctx, scaled(limit))
	defer cancel()
	return Demote(ctx, root, id)
}

// Demote returns when a node's controller is no member of the store. Until then its daemons must
// run, because its vote may be needed for its own removal. It does not wait for the machine's task,
// so the caller may hold the machine's lock.
func Demote(ctx context.Context, operator *client.Client, node string) (problem error) {
	for {
		c, err := operator.Controller(ctx, node)
		if err == nil && !c.Demoting && c.Role != cluster.ControllerRemoved {
			err = operator.Demote(ctx, node)
		}
		switch {
		case errors.Is(err, cluster.ErrNotFound), err == nil && c.Role == cluster.ControllerRemoved:
			return nil
		case cluster.CauseOf(err) == cluster.CauseRevoked: // the removal has revoked this machine's admin.pem
			return nil
		case ctx.Err() != nil:
			return cmp.Or(problem, err, ctx.Err())
		case err == nil:
			problem = fmt.Errorf("%w: the node is still a controller (%s); repeat the command to continue", cluster.ErrTimeout, c.Waiting)
		case !unserved(err):
			return err
		default:
			problem = err
		}
		_ = wait.Sleep(ctx, scaled(taskPause)) // the next request fails
	}
}
