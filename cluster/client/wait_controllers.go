package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

const (
	// controllerPoll is the minimum polling interval while a controller is added or removed.
	controllerPoll = 250 * time.Millisecond
	// reportAfter is how long a wait must last to be reported. A controller that is starting looks
	// unreachable until the leader has probed it twice.
	reportAfter = 3 * time.Second
)

// AwaitPromotion waits until each of the controllers votes, or is a learner on standby, and returns
// all controllers. It calls progress when a controller has been blocked on the same step for three
// seconds. It retries while the cluster is unreachable, as during the restart of its first
// controller.
func (c *Client) AwaitPromotion(ctx context.Context, promoted []api.Controller, progress func(api.Controller)) ([]api.Controller, error) {
	return c.awaitControllers(ctx, "promotion", promoted, progress, func(_ context.Context, now api.Controller, gone bool) (bool, error) {
		if gone || now.Demoting || now.Role == cluster.ControllerRemoved {
			return false, failed(cluster.ErrConflict, "node %s was demoted meanwhile; see `ciao list controllers`", now.Name)
		}
		return !now.Failed && (now.Role == cluster.ControllerVoter || now.Standby), nil
	})
}

// AwaitDemotion is AwaitPromotion for a demotion. It waits until the machine has erased the
// controller's files. If its node is not connected, it waits only until the controller has left the
// store, and the result still has it, with the role cluster.ControllerRemoved.
//
// If the client uses the machine's own admin.pem, the wait ends when the demotion revokes that. The
// result is then the other controllers as they were last seen, if at all.
func (c *Client) AwaitDemotion(ctx context.Context, demoted api.Controller, progress func(api.Controller)) ([]api.Controller, error) {
	var missing time.Time
	all, err := c.awaitControllers(ctx, "demotion", []api.Controller{demoted}, progress, func(ctx context.Context, now api.Controller, gone bool) (bool, error) {
		switch {
		case gone:
			return true, nil
		case now.Role != cluster.ControllerRemoved && !now.Demoting:
			return false, failed(cluster.ErrConflict, "node %s was promoted again meanwhile; see `ciao list controllers`", now.Name)
		case now.Role != cluster.ControllerRemoved:
			return false, nil
		}
		node, err := c.Node(ctx, now.ID)
		if err != nil || node.State != cluster.NodeMissing { // the next list shows a deletion
			missing = time.Time{}
			return false, nil
		}
		// A node that the controller has lost only because its scheduler moved is back soon.
		missing = cmp.Or(missing, time.Now())
		return !demoted.Up || time.Since(missing) > obeyIn, nil
	})
	if cluster.CauseOf(err) == cluster.CauseRevoked {
		return slices.DeleteFunc(all, func(other api.Controller) bool { return other.ID == demoted.ID }), nil
	}
	return all, err
}

// settled reports whether a controller's promotion or demotion has finished. If gone is set, the
// controller is no longer listed, and now is its last known state.
type settled func(ctx context.Context, now api.Controller, gone bool) (bool, error)

func (c *Client) awaitControllers(ctx context.Context, change string, wanted []api.Controller, progress func(api.Controller),
	isSettled settled,
) ([]api.Controller, error) {
	wanted = slices.Clone(wanted)
	told, since := map[string]string{}, map[string]time.Time{} // by id
	var open api.Controller                                    // the first that is not settled
	look := func() (all []api.Controller, done bool, err error) {
		ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
		if all, err = c.Controllers(ctx); err != nil {
			return nil, false, err
		}
		done = true
		for i := range wanted {
			at := slices.IndexFunc(all, func(other api.Controller) bool { return other.ID == wanted[i].ID })
			if at >= 0 {
				if all[at].Waiting != wanted[i].Waiting || since[all[at].ID].IsZero() {
					since[all[at].ID] = time.Now()
				}
				wanted[i] = all[at]
			}
			now := wanted[i]
			switch over, err := isSettled(ctx, now, at < 0); {
			case err != nil:
				return nil, false, err
			case over:
				continue
			case now.Failed:
				return nil, false, failed(cluster.ErrConflict, "the %s of %s has failed: %s; repeat the command to try again", change, now.Name, now.Waiting)
			case now.Waiting != told[now.ID] && now.Waiting != "" && time.Since(since[now.ID]) >= reportAfter:
				told[now.ID] = now.Waiting
				progress(now)
			}
			if done {
				open, done = now, false
			}
		}
		return all, done, nil
	}
	var away error // why the last list failed
	var seen []api.Controller
	for began := time.Now(); ; {
		all, done, err := look()
		if err == nil {
			seen = all
		} else if cluster.CauseOf(err) == cluster.CauseRevoked {
			return seen, err
		}
		if ctx.Err() == nil {
			away = err
		}
		if done || away != nil && !passing(away) {
			return all, err
		}
		if pausePolling(ctx, began, controllerPoll) == nil {
			continue
		}
		switch {
		case errors.Is(ctx.Err(), context.Canceled):
			return nil, context.Cause(ctx)
		case away != nil || open.ID == "":
			return nil, failed(cluster.ErrTimeout, "the outcome of the %s is unknown: %w", change, cmp.Or(away, err))
		}
		return nil, failed(cluster.ErrTimeout, "the %s of %s is not finished, and continues: %s; see `ciao list controllers`",
			change, open.Name, cmp.Or(open.Waiting, "no reason is known"))
	}
}
