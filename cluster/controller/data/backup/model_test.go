package backup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestRandomHistories changes instances, volumes, nodes and the leader at random, beside runs and
// maintenance, and checks every commit.
func TestRandomHistories(t *testing.T) {
	require.Slow(t)
	var results sync.Map
	for seed := range uint64(16) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, func(w *world) {
				m := &model{world: w, random: rand.New(rand.NewPCG(seed, 0)), results: &results}
				m.play()
			})
		})
	}
	for _, result := range []cluster.RunResult{cluster.BackupSucceeded, cluster.BackupPartial, cluster.BackupFailed} {
		if _, seen := results.Load(result); !seen {
			t.Errorf("no history had a run with the result %s", result)
		}
	}
}

type model struct {
	*world
	random   *rand.Rand
	results  *sync.Map
	failing  atomic.Bool
	deleted  sync.Map // ids of the backups that the user has deleted
	restores []func()

	// the rows as of the commit that observe has reached
	volumes map[string]cluster.Volume
	rows    map[string]cluster.Backup
}

func (m *model) play() {
	keep := []cluster.Retention{{Last: 1}, {Last: 2, Hourly: 2}, {Daily: 2, Weekly: 1}}[m.random.IntN(3)]
	m.create(Settings{Schedule: new("@daily"), Keep: &keep})
	m.volumes, m.rows = map[string]cluster.Volume{}, map[string]cluster.Backup{}
	go m.observe(m.Store.Watch(m.t.Context(), store.WatchOptions{After: m.Store.Latest().Revision(), Buffer: 10_000}))
	m.inject(func(_ context.Context, node string, request task.Request) error {
		if m.failing.Load() && node == "b" {
			return errors.New("it failed")
		}
		return nil
	})
	for range 150 {
		m.act()
		m.pass([]time.Duration{1, 1, time.Second, taskTime, time.Minute}[m.random.IntN(5)])
	}
	// Without faults, the system converges.
	m.failing.Store(false)
	m.node("a", cluster.NodeReady)
	m.node("b", cluster.NodeReady)
	m.write(func(tx store.Tx) error { _, err := state.Settle(tx); return err })
	for _, end := range m.restores {
		end()
	}
	m.pass(time.Hour)
	_ = m.request()
	m.pass(time.Hour)
	m.check(m.repository().Run.Result == cluster.BackupSucceeded, "the last run: %+v", m.repository().Run)
	m.storage.With(bucket, func(r *backuptest.Repository) {
		for _, b := range m.backups() {
			_, stored := r.Manifests[OriginOf(b)]
			m.check(b.State == cluster.CopyReady && stored, "backup %s is %s, stored: %t", b.Name, b.State, stored)
		}
		m.check(len(r.Manifests) == len(m.backups())+len(m.world.deleted()), "%d manifests, %d rows", len(r.Manifests), len(m.backups()))
	})
}

func pick[T any](m *model, rows []T, name func(T) string) (row T, ok bool) {
	if len(rows) == 0 {
		return row, false
	}
	slices.SortFunc(rows, func(a, b T) int { return slices.Compare([]byte(name(a)), []byte(name(b))) }) // ids are not seeded
	return rows[m.random.IntN(len(rows))], true
}

func (m *model) act() {
	view, node, name := m.Store.Latest(), []string{"a", "b"}[m.random.IntN(2)], fmt.Sprint("n", m.random.IntN(8))
	instances := slices.Collect(state.Instances.All(view))
	i, hasInstance := pick(m, instances, func(i cluster.Instance) string { return i.Name })
	v, hasVolume := pick(m, slices.Collect(state.Volumes.All(view)), func(v cluster.Volume) string { return v.Name })
	b, hasBackup := pick(m, m.backups(), func(b cluster.Backup) string { return b.Name })
	switch n := m.random.IntN(30); {
	case n < 3:
		if _, err := state.Instances.Find(view, red, name); err != nil {
			m.instance(name, node, []func(*cluster.Instance){ownData, func(i *cluster.Instance) { i.Service = "s" }}[m.random.IntN(2)])
		}
	case n < 7:
		if _, err := state.Volumes.Find(view, red, name); err != nil {
			m.volume(name, node)
		}
	case n < 11 && hasVolume:
		m.change(v, in(slices.DeleteFunc(instances, func(i cluster.Instance) bool { return i.Node != v.Node || m.random.IntN(2) == 0 })...))
	case n == 11 && hasInstance:
		m.remove(i.ID)
	case n == 12 && hasVolume:
		m.remove(v.ID)
	case n < 19:
		_ = m.request()
	case n < 21:
		m.node(node, []cluster.NodeState{cluster.NodeMissing, cluster.NodeReady, cluster.NodeReady}[m.random.IntN(3)])
	case n == 21:
		m.failing.Store(m.random.IntN(3) == 0)
	case n < 24:
		m.halt()
		m.lead()
	case n == 24 && hasBackup:
		m.deleted.Store(b.ID, true)
		_ = m.deleteBackup(b.ID)
	case n == 25 && hasBackup && b.State == cluster.CopyReady:
		m.restores = append(m.restores, m.restore(b, []cluster.CopyState{cluster.CopyPending, cluster.CopyRunning}[m.random.IntN(2)]))
	case n == 26 && len(m.restores) > 0:
		m.restores[0]()
		m.restores = m.restores[1:]
	case n == 27:
		_ = m.use(Verify)
	case n == 28 && m.random.IntN(3) == 0:
		m.write(func(tx store.Tx) error { return state.Unsettle(tx, node) })
		m.pass(time.Hour)
		m.write(func(tx store.Tx) error { _, err := state.Settle(tx); return err })
	case n == 29:
		m.pass(time.Duration(m.random.IntN(30)) * time.Hour)
	}
	synctest.Wait()
}

func (m *model) observe(commits <-chan store.Commit) {
	restored, unsettled := map[string]string{}, false
	for commit := range commits {
		if commit.Resync {
			require.NoError(m.t, errors.New("the observer has missed commits"))
		}
		for change := range state.Restorations.Changes(commit) {
			unsettled = !change.Deleted
		}
		for change := range state.Restores.Changes(commit) {
			restored[change.Key] = change.New.Source.Backup
		}
		for change := range state.Volumes.Changes(commit) {
			if m.volumes[change.Key] = change.New; change.Deleted {
				delete(m.volumes, change.Key)
			}
		}
		for change := range state.Backups.Changes(commit) {
			m.check(!unsettled, "backup %s changed in an unsettled store", change.Key)
			if m.rows[change.Key] = change.New; change.Deleted {
				delete(m.rows, change.Key)
			}
			if change.Old.State == cluster.CopyReady && change.New.State != cluster.CopyReady {
				for _, id := range restored {
					m.check(id != change.Key, "backup %s was deleted during its restore", change.Old.Name)
				}
				m.checkNotNewest(change.Old)
			}
		}
		for change := range state.DeletedBackups.Changes(commit) {
			if !change.Deleted { // it still counts for its run
				m.rows[change.Key] = change.New
			}
		}
		for change := range state.Repositories.Changes(commit) {
			if run := change.New.Run; change.Old.Run.Unfinished() && !run.Unfinished() {
				m.checkRun(run)
			}
		}
	}
}

// checkNotNewest checks that retention never deletes the newest backup of an existing volume.
func (m *model) checkNotNewest(gone cluster.Backup) {
	if _, requested := m.deleted.Load(gone.ID); requested {
		return
	}
	for _, v := range m.volumes {
		named := func(b cluster.Backup) bool {
			return slices.ContainsFunc(b.Parts, func(p cluster.Part) bool { return p.Volume == v.ID })
		}
		later := false
		for _, b := range m.rows {
			later = later || b.State == cluster.CopyReady && named(b) && !b.Taken.Before(gone.Taken)
		}
		m.check(later || !named(gone), "%s was the newest backup of volume %s", gone.Name, v.Name)
	}
}

// checkRun checks that no volume was backed up twice, and that a success has missed none.
func (m *model) checkRun(run cluster.BackupRun) {
	m.results.Store(run.Result, true)
	m.check((run.Result == cluster.BackupSucceeded) == (len(run.Missed) == 0), "run %+v", run)
	for _, v := range m.volumes {
		copies := 0
		for _, b := range m.rows {
			m.check(!unfinished(b), "run %d ended before backup %s", run.Number, b.Name)
			if b.Run == run.Number && b.Manifest != "" && containsVolume(b, v.ID) {
				copies++
			}
		}
		required := run.Result == cluster.BackupSucceeded && v.Created.Before(run.Started)
		m.check(copies == 1 || copies == 0 && !required, "run %+v has %d backups of volume %s", run, copies, v.Name)
	}
}
