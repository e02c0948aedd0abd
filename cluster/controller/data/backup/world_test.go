package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	red, blue = "red", "blue"
	bucket    = "s3:https://s3.example.com/shop"
	password  = "correct-horse-battery"
	secretKey = "very-secret-access-key"
	taskTime  = 3 * time.Second
)

// world is a store with the loop and a fake clock. The test plays the reconciler and the nodes.
type world struct {
	*Manager
	t       *testing.T
	storage *backuptest.Storage
	halt    func() // ends the loop's term
	id      string // of the repository that the helpers use

	mu      sync.Mutex
	active  map[*task.Request]string // the nodes of the tasks that run
	history []task.Request
	// fault, if not nil, runs halfway through each task, and may fail it
	fault func(ctx context.Context, node string, request task.Request) error
}

type key struct{}

func (key) DeriveKey(string) ([]byte, error) { return make([]byte, 32), nil }

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) { test(newWorld(t, new(backuptest.Storage))) })
}

// newWorld starts a cluster with the nodes a and b, and the tenants red and blue.
func newWorld(t *testing.T, storage *backuptest.Storage) *world {
	db := looptest.Open(t)
	vault, err := secret.New(db, key{})
	require.NoError(t, err)
	w := &world{t: t, storage: storage, active: map[*task.Request]string{}}
	w.Manager = &Manager{Store: db, Vault: vault, Tasks: w.runTask}
	for _, tenant := range []string{red, blue} {
		w.write(func(tx store.Tx) error {
			return looptest.PutTenant(tx, cluster.Tenant{ID: tenant, Name: tenant, Quota: cluster.NoQuota()})
		})
	}
	w.node("a", cluster.NodeReady)
	w.node("b", cluster.NodeReady)
	w.lead()
	return w
}

func (w *world) lead() {
	w.halt = looptest.Lead(w.t, loop.Env{Store: w.Store, Tasks: w.runTask, Unseal: w.Vault.OpenRepository}, Run)
	synctest.Wait()
}

// runTask checks the invariants at the start of every task.
func (w *world) runTask(ctx context.Context, node string, request task.Request, report task.Report) (task.Result, error) {
	w.mu.Lock()
	onNode, ofTenant := 0, 0
	for other, where := range w.active {
		if where == node && !isProbe(*other) {
			onNode++
		}
		if other.Tenant == request.Tenant {
			ofTenant++
		}
		if addressOf(*other) == addressOf(request) && (other.Backup == nil) != (request.Backup == nil) && !isProbe(request) && !isProbe(*other) {
			w.t.Errorf("maintenance of %s beside a backup", addressOf(request))
		}
	}
	if onNode >= 3 || ofTenant >= 8 {
		w.t.Errorf("a task beside %d on its node, and %d of its tenant", onNode, ofTenant)
	}
	w.active[&request], w.history = node, append(w.history, request)
	fault := w.fault
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.active, &request)
	}()
	if report != nil {
		report(cluster.CopyProgress{Step: "working", Done: 1, Total: 2})
	}
	select {
	case <-time.After(taskTime):
	case <-ctx.Done():
		return task.Result{}, task.Interrupted(context.Cause(ctx))
	}
	if n, _ := state.Nodes.Get(w.Store.Latest(), node); n.State == cluster.NodeMissing {
		return task.Result{}, task.Interrupted(errors.New("the stream broke"))
	}
	if fault != nil {
		if err := fault(ctx, node, request); err != nil {
			return task.Result{}, err
		}
	}
	return w.storage.Run(ctx, node, request, report)
}

func isProbe(r task.Request) bool { return strings.HasPrefix(r.Key, "probe/") }

func addressOf(r task.Request) string {
	if r.Backup != nil {
		return r.Backup.Repository.Address
	}
	return r.Maintain.Repository.Address
}

func (w *world) inject(fault func(context.Context, string, task.Request) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fault = fault
}

// tasks counts the tasks so far that match.
func (w *world) tasks(match func(task.Request) bool) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, request := range w.history {
		if match(request) {
			n++
		}
	}
	return n
}

func (w *world) try(change func(store.Tx) error) error {
	_, err := w.Store.Update(w.t.Context(), change)
	synctest.Wait()
	return err
}

func (w *world) write(change func(store.Tx) error) {
	w.t.Helper()
	require.NoError(w.t, w.try(change))
}

func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) node(id string, condition cluster.NodeState, edits ...func(*cluster.Node)) {
	n := cluster.Node{ID: id, Hostname: id, State: condition, Features: cluster.Features()}
	for _, edit := range edits {
		edit(&n)
	}
	w.write(func(tx store.Tx) error { return state.Nodes.Put(tx, n) })
}

// instance adds an active container of tenant red without data of its own.
func (w *world) instance(name, node string, edits ...func(*cluster.Instance)) cluster.Instance {
	i := cluster.Instance{
		ID: uuid.NewString(), Name: name, Tenant: red, Kind: cluster.KindContainer, Node: node, Bound: true, Created: time.Now(),
		Spec:  cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "busybox"}.WithDefaults(),
		State: cluster.Active, Desired: cluster.WantActive, ImageVolumes: cluster.NoImageVolumes,
	}
	for _, edit := range edits {
		edit(&i)
	}
	w.write(func(tx store.Tx) error { return state.Instances.Put(tx, i) })
	return i
}

func ownData(i *cluster.Instance) { i.ImageVolumes = cluster.HasImageVolumes }

// volume adds a volume of tenant red with data.
func (w *world) volume(name, node string, edits ...func(*cluster.Volume)) cluster.Volume {
	v := cluster.Volume{
		ID: uuid.NewString(), Name: name, Tenant: red, Node: node, Made: true, SizeMiB: 8, Created: time.Now(),
		State: cluster.VolumeAvailable, Content: cluster.ContentFiles,
	}
	return w.change(v, edits...)
}

func (w *world) change(v cluster.Volume, edits ...func(*cluster.Volume)) cluster.Volume {
	for _, edit := range edits {
		edit(&v)
	}
	w.write(func(tx store.Tx) error { return state.Volumes.Put(tx, v) })
	return v
}

func in(users ...cluster.Instance) func(*cluster.Volume) {
	return func(v *cluster.Volume) {
		var mounts []cluster.VolumeMount
		v.State = cluster.VolumeAvailable
		for _, i := range users {
			mounts = append(mounts, cluster.VolumeMount{Instance: i.ID, Place: cluster.VolumePlace{Target: "/" + v.Name, Shared: len(users) > 1}})
			v.State = cluster.VolumeAttached
		}
		v.SetMounts(mounts)
	}
}

func (w *world) remove(id string) {
	w.write(func(tx store.Tx) error {
		if state.Volumes.Has(tx, id) {
			return state.Volumes.Delete(tx, id)
		}
		return errors.Join(state.LeaveVolumes(tx, cluster.Instance{ID: id}), state.Instances.Delete(tx, id))
	})
}

func access(settings Settings) Settings {
	settings.Password, settings.Credentials = new(password), &Credentials{AccessKeyID: "AKIAEXAMPLE", SecretAccessKey: secretKey}
	return settings
}

// create adds the repository that the helpers use.
func (w *world) create(settings Settings) cluster.Repository {
	w.t.Helper()
	r, err := w.Create(w.t.Context(), cluster.Repository{Tenant: red, Name: "offsite", Address: bucket}, access(settings))
	require.NoError(w.t, err)
	w.id = r.ID
	w.pass(time.Minute)
	return w.repository()
}

func anyVersion(cluster.Repository) error { return nil }

func (w *world) repository() cluster.Repository {
	r, _ := state.Repositories.Get(w.Store.Latest(), w.id)
	return r
}

func (w *world) use(do func(store.Tx, *cluster.Repository) error) error {
	return w.try(func(tx store.Tx) error {
		r, err := state.Repositories.Get(tx, w.id)
		if err != nil {
			return err
		}
		return do(tx, &r)
	})
}

func (w *world) request(only ...string) error {
	return w.use(func(tx store.Tx, r *cluster.Repository) error { return Request(tx, r, only) })
}

// run requests a run, and lets five minutes pass.
func (w *world) run(only ...string) cluster.BackupRun {
	w.t.Helper()
	require.NoError(w.t, w.request(only...))
	w.pass(5 * time.Minute)
	return w.repository().Run
}

func (w *world) deleteBackup(id string) error {
	return w.try(func(tx store.Tx) error {
		b, err := state.Backups.Get(tx, id)
		if err != nil {
			return err
		}
		return Delete(tx, &b, Removal{})
	})
}

// backups are the repository's rows, the oldest first.
func (w *world) backups() []cluster.Backup {
	return slices.SortedFunc(state.Backups.By(w.Store.Latest(), state.ByRepository, w.id), func(a, b cluster.Backup) int { return a.Created.Compare(b.Created) })
}

// expect compares the ready backups, written as "instance db: data wal", in any order.
func (w *world) expect(want ...string) {
	w.t.Helper()
	var got []string
	for _, b := range w.backups() {
		line := subject.Title(b.Subject) + ":"
		var names []string
		for _, p := range b.Parts {
			names = append(names, " "+cmp.Or(p.Name, p.Target))
		}
		if slices.Sort(names); b.State == cluster.CopyReady {
			got = append(got, line+strings.Join(names, ""))
		}
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		w.t.Errorf("backups\n got %q\nwant %q", got, want)
	}
}

func (w *world) stored() (n int) {
	w.storage.With(bucket, func(r *backuptest.Repository) { n = len(r.Manifests) })
	return n
}

// events returns the messages of the events with a reason.
func (w *world) events(reason string) (messages []string) {
	for row := range state.Events.All(w.Store.Latest()) {
		for e := range row.All {
			if e.Reason == reason {
				messages = append(messages, e.Message)
			}
		}
	}
	return messages
}

// restore adds an unfinished restore of a backup, and returns the function that ends it.
func (w *world) restore(b cluster.Backup, condition cluster.CopyState) (end func()) {
	r := cluster.Restore{ID: uuid.NewString(), Tenant: b.Tenant, State: condition, Source: cluster.RestoreSource{Backup: b.ID}}
	w.write(func(tx store.Tx) error { return state.Restores.Add(tx, r) })
	return func() { w.write(func(tx store.Tx) error { return state.Restores.Remove(tx, r) }) }
}

func (w *world) check(holds bool, format string, args ...any) {
	w.t.Helper()
	if !holds {
		w.t.Errorf(format, args...)
	}
}

func (w *world) refused(err, class error, says string) {
	w.t.Helper()
	w.check(errors.Is(err, class) && strings.Contains(fmt.Sprint(err), says), "got %v, want %v with %q", err, class, says)
}
