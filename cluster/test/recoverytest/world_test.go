package recoverytest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user/usertest"
	"github.com/ciaocloud/ciao/cluster/controller/leader"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/reconciler"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/notify"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

const (
	address           = "127.0.0.1:1" // nothing dials it
	repositoryAddress = "/backups"
	day               = 24 * time.Hour
	keptDays          = 2 // by the repository's retention
)

// world is a cluster with one tenant, in a synctest bubble.
type world struct {
	*front
	t      *testing.T
	fleet  *fleet
	oracle *oracle
	resign func() // ends the leader's term

	tenant         string
	user, operator *client.Client
	file           composeFile
	away           []*node // in the order of their deaths

	calm    bool           // nothing was in progress when the step began
	refusal error          // of the previous command
	outcome []func() error // checks of the step, for when the cluster has settled
}

// play runs a sequence in a new world until it breaks an invariant, and returns the oracle.
func (f *front) play(t *testing.T, steps []string) (o *oracle) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(day / 2) // the schedule then fires only when days pass
		db := looptest.Open(t)
		o = newOracle(db)
		w := &world{front: f, t: t, oracle: o, fleet: newFleet(t.Context(), o), calm: true}
		f.Store, f.tasks = &watchedStore{Store: db, oracle: o}, w.fleet.runTask
		f.controller.Attach(w.fleet)
		w.lead()
		defer func() { w.resign() }()
		w.prepare()
		synctest.Wait()
		for _, step := range steps {
			if w.take(step); o.broken != "" {
				w.noteRows()
				break
			}
		}
	})
	return o
}

// watchedStore reports a loop that never stops writing, which would keep fake time from advancing.
type watchedStore struct {
	store.Store
	oracle  *oracle
	updates atomic.Int64
}

func (s *watchedStore) Update(ctx context.Context, change func(store.Tx) error) (store.Revision, error) {
	const most = 10_000
	switch count := s.updates.Add(1); {
	case count > most:
		loop.Sleep(ctx, time.Second)
		unlock := s.oracle.lock()
		s.oracle.fail(tidy, "a loop keeps writing to the store")
		unlock()
	case count > most-10:
		_, file, line, _ := runtime.Caller(1)
		unlock := s.oracle.lock()
		s.oracle.note("    %s:%d updates the store", file, line)
		unlock()
	}
	return s.Store.Update(ctx, change)
}

// noteRows adds the controller's view to the log of a failure.
func (w *world) noteRows() {
	r, name := w.Latest(), func(id string) string { return cmp.Or(w.fleet.node(id), &node{name: "no node"}).name }
	for i := range state.Instances.All(r) {
		if !i.IsCNCI() {
			w.oracle.note("= instance %s is %s on %s: %s", i.Name, i.State, name(i.Node), i.Reason)
		}
	}
	for v := range state.Volumes.All(r) {
		w.oracle.note("= volume %s is %s on %s", v.Name, v.State, name(v.Node))
	}
	for restore := range state.Restores.All(r) {
		w.oracle.note("= the restore of %s is %s on %s: %s", restore.Target, restore.State, name(restore.Node), restore.Reason)
	}
}

func (w *world) prepare() {
	tenant, err := w.controller.CreateTenant(w.t.Context(), usecase.TenantRequest{Name: "blue"})
	require.NoError(w.t, err)
	w.tenant = tenant.ID
	w.logIn()
	settings := api.RepositorySettings{Password: new("a long password"), Schedule: new("0 3 * * *"), Keep: &cluster.Retention{Daily: keptDays}}
	_, err = w.operator.ForTenant(w.tenant).CreateRepository(w.t.Context(), api.CreateRepository{Name: "local", Address: repositoryAddress, RepositorySettings: settings})
	require.NoError(w.t, err)
}

func (w *world) logIn() {
	as := func(role cluster.Role, tenant string) *client.Client {
		_, token := usertest.Session(w.t, w.Store, "", fmt.Sprint(role, "-", time.Now().Unix()), role, tenant)
		return w.client.WithToken(token)
	}
	w.user, w.operator = as(cluster.RoleOwner, w.tenant), as(cluster.RoleOperator, "")
}

// lead begins a term.
func (w *world) lead() {
	r, err := reconciler.New(reconciler.Config{Store: w.Store, Address: address, KeepDeleted: cluster.DefaultKeepDeleted})
	require.NoError(w.t, err)
	env := loop.Env{Store: w.Store, Logger: slog.New(slog.DiscardHandler), Site: w.controller.Site(), Address: address}
	env.Tasks, env.Unseal, env.Keys = w.fleet.runTask, w.vault.OpenRepository, w.vault
	ctx, cancel := context.WithCancel(w.t.Context())
	var term errgroup.Group
	term.Go(func() error { return r.Run(ctx, w.fleet) })
	notifications := notify.Loop{Manager: w.channels, Machines: w.server.Machines}
	term.Go(func() error { return leader.Run(ctx, env, nil, notifications.Run) })
	r.Connected(ctx, ssntp.Identity{}, false)
	w.fleet.attach(func(f ssntp.Frame) {
		w.controller.Receive(ctx, f)
		r.Receive(ctx, f)
	})
	w.resign = func() {
		cancel()
		require.NoError(w.t, term.Wait())
	}
}

// passDays lets days pass without a leader, whose idle timers would take most of the test's time.
// The next leader catches up on the schedule and on everything that has expired.
func (w *world) passDays(days int) {
	w.resign()
	time.Sleep(time.Duration(days) * day)
	w.fleet.expire()
	w.logIn()
	w.lead()
}

// take lets the instances write, runs a step, and checks the invariants. With the suffix " &N", the
// next step begins after N half seconds. With the suffix " !", the step must succeed.
func (w *world) take(step string) {
	o := w.oracle
	o.steps++
	o.note("%s", step)
	line, required := strings.CutSuffix(step, " !")
	line, delay, overlaps := strings.Cut(line, " &")
	if w.file.edit(line) {
		return
	}
	w.fleet.write()
	o.beginStep()
	w.outcome = nil
	err := w.run(line)
	synctest.Wait()
	if w.refusal = nil; err != nil {
		o.note("    refused: %v", err)
	}
	if overlaps {
		halves, _ := strconv.Atoi(delay)
		time.Sleep(time.Duration(halves) * time.Second / 2)
		synctest.Wait()
		w.calm = false
		return
	}
	unfinished := w.settle()
	if w.calm && unfinished == "" {
		w.refusal = err
		for _, check := range w.outcome {
			err = cmp.Or(err, check())
		}
	}
	if required && err != nil || errors.Is(err, errUnknownCommand) {
		o.fail(expectation, "%v", err)
	}
	if w.calm = unfinished == ""; !w.calm && len(w.away) == 0 {
		o.fail(tidy, "%s, although all nodes are connected", unfinished)
	}
	o.checkBackups(w.fleet.inRepository)
	w.fleet.checkCopies()
}

// settle waits until nothing is in progress. If that takes too long, it says what still is.
func (w *world) settle() (unfinished string) {
	for _, seconds := range []time.Duration{3, 3, 6, 24, 36, 36} {
		time.Sleep(seconds * time.Second)
		synctest.Wait()
		if unfinished = inProgress(w.Latest()); unfinished == "" {
			break
		}
	}
	return unfinished
}

// inProgress describes an unfinished operation or one of its marks. A failed restore is not one,
// nor is an instance whose reason names a command, because they wait for their user.
func inProgress(r store.Reader) string {
	restoring := func(id string) bool {
		restore, _ := state.Restores.Get(r, id)
		return id != "" && (restore.State != cluster.CopyFailed || !restore.Finished.IsZero())
	}
	for restore := range state.UnfinishedRestores(r) {
		if restoring(restore.ID) {
			return fmt.Sprintf("the restore of %s is %s (%s)", restore.Target, restore.State, restore.Reason)
		}
	}
	for m := range state.UnfinishedMoves(r) {
		return fmt.Sprintf("the move of %s is %s (%s)", m.Name, m.Phase, m.Reason)
	}
	for i := range state.Instances.All(r) {
		_, waits := state.RestoreOf(r, i)
		changing := !i.State.Settled() && !waits && i.State != cluster.Pending && !quotedCommand.MatchString(i.Reason)
		if changing || restoring(i.Restoring) || i.Arriving != "" || i.Departing || i.Resuming || i.Resize.Pending() && i.State != cluster.Missing {
			return fmt.Sprintf("instance %s is %s (%s), or has a mark", i.Name, i.State, i.Reason)
		}
	}
	for v := range state.Volumes.All(r) {
		if restoring(v.Restoring) || v.Arriving != "" || v.Growing || v.State == cluster.VolumeDeleting {
			return fmt.Sprintf("volume %s is %s, or has a mark", v.Name, v.State)
		}
	}
	for s := range state.Snapshots.All(r) {
		if s.Arriving != "" || s.State == cluster.CopyPending || s.State == cluster.CopyRunning || s.State == cluster.CopyDeleting {
			return fmt.Sprintf("snapshot %s is %s (%s), or has a mark", s.Name, s.State, s.Reason)
		}
	}
	for repository := range state.Repositories.All(r) {
		if repository.Run.Unfinished() || repository.Progress.Step != "" {
			return fmt.Sprintf("the repository is busy (%s%s)", repository.Run.Reason, repository.Progress.Step)
		}
	}
	return ""
}
