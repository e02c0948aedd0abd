package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Timing of a task, which the cluster's time scale multiplies.
const (
	taskLimit = 15 * time.Minute // of one attempt; the launcher then starts another
	taskPause = 200 * time.Millisecond
	postLimit = time.Minute // until a controller takes a message, also while it restarts
)

// task is one attempt at a [cluster.MachineTask]. Every step can be repeated, and their order
// ensures that an interrupted attempt starts no controller with the wrong store.
type task struct {
	id     string
	member Member
	site   site
	log    *slog.Logger

	addresses cluster.ControllerAddresses // of this machine as a controller, once they are known
}

// RunTask carries out the task that the cluster has for the node of a cluster file, and reports
// the outcome. It returns nil if the task is done or withdrawn. It restarts the daemons, including
// the launcher that has started it.
func RunTask(ctx context.Context, clusterFile, id string, log *slog.Logger) error {
	clusterFile, err := filepath.Abs(clusterFile)
	if err != nil {
		return err
	}
	settings, err := config.Load(clusterFile)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(settings.TimeScale*float64(taskLimit)))
	defer cancel()
	// A restarted launcher starts the task again while the first attempt runs.
	unlock, err := lockFile(ctx, filepath.Join(settings.Launcher.Directory, "machine-task.lock"))
	if err != nil {
		return fmt.Errorf("wait for an earlier task: %w", err)
	}
	defer unlock()
	t := &task{id: id, member: Member{filepath.Dir(clusterFile)}, site: siteOf(ctx, clusterFile, settings), log: log}
	return t.run(ctx, clusterFile)
}

func (t *task) run(ctx context.Context, clusterFile string) error {
	order, err := t.post(ctx, clusterFile, api.TaskProgress{})
	if err != nil || order.Kind == "" {
		return err
	}
	t.log.Info("machine task begins", "kind", order.Kind)
	problem := t.prepare(order.Kind, clusterFile)
	for first := true; problem == nil && order.Kind != "" && (first || order.Wait != ""); first = false {
		if !first {
			_ = wait.Sleep(ctx, scaled(taskPause)) // post returns the error
		}
		if order, err = t.post(ctx, clusterFile, api.TaskProgress{}); err != nil {
			return err
		}
	}
	if order.Kind == "" {
		return nil
	}
	if problem == nil {
		problem = t.carryOut(ctx, order)
	}
	if ctx.Err() != nil {
		return errors.Join(problem, ctx.Err())
	}
	outcome := api.TaskProgress{Done: true}
	if problem != nil {
		outcome = api.TaskProgress{Problem: problem.Error()}
	}
	_, err = t.post(ctx, clusterFile, outcome)
	t.log.Info("machine task ends", "kind", order.Kind, "problem", problem)
	return errors.Join(problem, err)
}

// post sends progress to any controller. It reads the cluster file again, because tasks change it.
func (t *task) post(ctx context.Context, clusterFile string, progress api.TaskProgress) (order api.TaskOrder, err error) {
	progress.ID, progress.Addresses = t.id, t.addresses
	body, err := json.Marshal(progress)
	if err != nil {
		return order, err
	}
	settings, err := config.Load(clusterFile)
	if err != nil {
		return order, err
	}
	c, err := connect(settings)
	if err != nil {
		return order, err
	}
	defer c.close()
	// The leader comes first, because this machine's controller may be that of a replaced store.
	if apis := directory.APIs(settings); len(apis) > 0 {
		c.last = apis[0]
	}
	ctx, cancel := context.WithTimeout(ctx, c.scaled(postLimit))
	defer cancel()
	for {
		if _, err = c.call(ctx, http.MethodPost, api.TaskPath, body, &order); !unserved(err) || wait.Sleep(ctx, c.scaled(taskPause)) != nil {
			return order, err
		}
	}
}

// prepare refuses a task that cannot work here, before the cluster adds a member or sends its key.
func (t *task) prepare(kind cluster.MachineTaskKind, clusterFile string) error {
	settings, err := config.Load(clusterFile)
	switch {
	case err != nil:
		return err
	case kind == cluster.TaskErase && !wasPromoted(settings):
		return nil // its promotion was refused, perhaps because the site is unfit
	case t.site.unfit != nil:
		return t.site.unfit
	case kind != cluster.TaskShare && kind != cluster.TaskJoin:
		return nil
	}
	t.addresses, err = t.site.addresses(settings)
	return err
}

// carryOut changes the machine, and waits until its controller serves if it has one.
func (t *task) carryOut(ctx context.Context, order api.TaskOrder) error {
	change := map[cluster.MachineTaskKind]func(context.Context, api.TaskOrder) error{
		cluster.TaskShare: t.share, cluster.TaskJoin: t.join, cluster.TaskAdopt: t.adopt, cluster.TaskErase: t.erase,
	}[order.Kind]
	if change == nil {
		return fmt.Errorf("%w: this version of ciao has no task %q; upgrade the machine", cluster.ErrInvalid, order.Kind)
	}
	if t.site.unfit != nil { // prepare has found nothing to erase
		return nil
	}
	unlock, err := lockFile(ctx, t.site.Lock)
	if err != nil {
		return err
	}
	// The task may have been withdrawn while another command held the lock.
	now, err := t.post(ctx, t.member.ClusterFile(), api.TaskProgress{})
	if err == nil && now.Kind == order.Kind {
		err = change(ctx, order)
	}
	unlock()
	if err != nil || now.Kind != order.Kind || order.Kind == cluster.TaskErase {
		return err
	}
	return cluster.Wrap(t.member.awaitOwnController(ctx, true), "its controller does not serve requests, and that daemon's log says more")
}
