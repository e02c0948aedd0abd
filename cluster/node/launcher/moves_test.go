package launcher_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/move"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer/transfertest"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// carrying is a driver whose containers have the VOLUME directory /own, and whose VMs migrate.
type carrying struct {
	*simulate.Driver
	engine    *simulate.Engine
	directory string
	stopping  atomic.Pointer[func(context.Context)] // called in each Stop of a running instance
	image     atomic.Value                          // what every tag means; a string
	plain     atomic.Bool                           // the image no longer declares /own
}

func (d *carrying) DeclaredVolumes(context.Context, driver.Instance) ([]string, bool, error) {
	if d.plain.Load() {
		return nil, true, nil
	}
	return []string{"/own"}, true, nil
}

func (d *carrying) IdentifyImage(context.Context, driver.Instance) ([]string, error) {
	return []string{fmt.Sprint(d.image.Load())}, nil
}

func (d *carrying) HasPausedArrival(id string) bool { return d.condition(id) == driver.Created }

func (d *carrying) own(id string) string { return filepath.Join(d.directory, id) }

// Create gives a new container its directory, unless a volume covers that. It fills empty volumes
// at or below /own from an existing directory.
func (d *carrying) Create(ctx context.Context, i driver.Instance, progress func(step, message string)) error {
	for _, v := range i.Volumes {
		if inside, overlaps := strings.CutPrefix(v.Target, "/own"); overlaps {
			_ = os.CopyFS(v.Place.Directory, os.DirFS(d.own(i.ID)+inside)) // it overwrites nothing
		}
	}
	if i.Kind == cluster.KindContainer && !slices.ContainsFunc(i.Volumes, func(v driver.Volume) bool { return v.Target == "/own" }) {
		_ = os.Mkdir(d.own(i.ID), 0o755)
	}
	return d.Driver.Create(ctx, i, progress)
}

func (d *carrying) Stop(ctx context.Context, id string, grace time.Duration) error {
	if during := d.stopping.Load(); during != nil && d.runs(id) {
		(*during)(ctx)
	}
	return d.Driver.Stop(ctx, id, grace)
}

func (d *carrying) Delete(ctx context.Context, id string) error {
	return errors.Join(d.Driver.Delete(ctx, id), os.RemoveAll(d.own(id)))
}

func (d *carrying) OwnData(_ context.Context, id string) ([]driver.OwnData, error) {
	if _, err := os.Stat(d.own(id)); err != nil {
		return nil, nil
	}
	return []driver.OwnData{{Role: cluster.PartImageVolume, Target: "/own", Place: storage.Place{Directory: d.own(id)}}}, nil
}

func (d *carrying) Adopt(_ context.Context, id string, data driver.OwnData) error {
	if _, err := os.Stat(d.own(id)); err != nil {
		return nil // a volume covers it
	}
	return errors.Join(os.RemoveAll(d.own(id)), os.Rename(data.Place.Directory, d.own(id)))
}

func (d *carrying) Blueprint(context.Context, string) (json.RawMessage, error) {
	return []byte("{}"), nil
}
func (d *carrying) CheckBlueprint(context.Context, json.RawMessage) error { return nil }
func (d *carrying) Stay(ctx context.Context, id string) error             { return d.Resume(ctx, id) }

func (d *carrying) Emigrate(ctx context.Context, id string, e driver.Emigration) error {
	if err := e.CaughtUp(ctx); err != nil {
		return err
	}
	e.Pausing()
	if err := d.Pause(context.WithoutCancel(ctx), id); err != nil {
		return err
	}
	conn, err := e.Streams(ctx, "memory")
	if err != nil {
		return err
	}
	return conn.Close()
}

func (d *carrying) Immigrate(ctx context.Context, i driver.Immigration) error {
	if i.Instance.Network.Port == "" || i.Instance.Network.MAC == "" {
		return fmt.Errorf("%w: the guest would have no network", cluster.ErrInvalid)
	}
	conn, err := i.Streams(ctx, "memory")
	if err == nil {
		_, err = io.ReadAll(conn)
	}
	if err != nil {
		return err
	}
	return d.Driver.Create(ctx, i.Instance, func(string, string) {})
}

func (d *carrying) condition(id string) driver.Condition {
	status, _ := d.Status(context.Background(), id)
	return status.Condition
}

func (d *carrying) runs(id string) bool {
	return d.condition(id) == driver.Running && !d.engine.Paused(id)
}

// site is a node with a real mover.
type site struct {
	*node
	engine  *carrying
	volumes string
	ceph    *directoryCeph
	mover   *move.Mover // of the latest launcher
}

func newSite(t *testing.T, w *world, authority *certs.Authority, kind cluster.Kind) *site {
	engine := simulate.NewEngine(simulate.Config{Kind: kind})
	s := &site{node: w.node(), engine: &carrying{Driver: simulate.New(engine), engine: engine, directory: t.TempDir()}, volumes: t.TempDir()}
	volumes, err := local.Open(s.volumes)
	require.NoError(t, err)
	t.Cleanup(func() { volumes.Close() })
	port := transfertest.Config(t, authority, s.id)
	s.drivers, s.ceph = []driver.Driver{s.engine}, newDirectoryCeph(t)
	s.config = func(c *launcher.Config) {
		c.Trash, err = trash.Open(volumes, nil)
		require.NoError(t, err)
		tasks := worker.New(worker.Config{Volumes: volumes, Trash: c.Trash})
		s.mover = move.New(move.Config{Port: transfer.New(port), Volumes: volumes, Trash: c.Trash, Worker: tasks, Ceph: s.ceph})
		c.Ceph = s.ceph
		c.Storage, c.Worker, c.Restored, c.Mover, c.TimeScale, c.Statistics = volumes, tasks, tasks, s.mover, 10, time.Hour
	}
	s.run()
	return s
}

func (s *site) restart() { s.stop(); s.run() }

// until polls a condition that no frame announces.
func (s *site) until(what string, holds func() bool) {
	s.Helper()
	require.Eventually(s, what, holds)
}

// isTidy waits until the node has nothing of any attempt.
func (s *site) isTidy() {
	s.Helper()
	s.until("the end of all attempts", func() bool {
		listed, _ := s.mover.Step(s.Context(), task.Move{Step: task.MoveList}, nil)
		left, _ := os.ReadDir(filepath.Join(s.volumes, ".moves"))
		return len(listed.Attempts)+len(left) == 0
	})
}

// journey is an instance that a scripted controller moves between two nodes.
type journey struct {
	*testing.T
	from, to *site
	start    payload.Start // the generation on the source
	snapshot string
	attempt  task.Move
	live     bool
}

const lastWords = "written during the stop"

// newJourney starts a VM, or a container with a volume, own data and a snapshot.
func newJourney(t *testing.T, kind cluster.Kind) *journey {
	w, authority := newWorld(t), transfertest.Authority(t)
	j := &journey{T: t, from: newSite(t, w, authority, kind), to: newSite(t, w, authority, kind), start: newStart(1)}
	if j.start.Kind, j.start.Spec.Kind = kind, kind; kind == cluster.KindContainer {
		j.start.Volumes = []payload.Volume{{ID: uuid.NewString(), Name: "data", Content: cluster.ContentFiles, Target: "/data", SizeMiB: 1}}
		j.snapshot = uuid.NewString()
	}
	j.startOn(j.from)
	for _, name := range j.files(j.from) {
		require.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte("early"), 0o600)))
	}
	from := j.from
	from.engine.stopping.Store(new(func(context.Context) {
		if kind == cluster.KindContainer {
			_ = os.WriteFile(j.files(from)[0], []byte(lastWords), 0o600) // isOn checks it
		}
	}))
	j.plan()
	return j
}

func (j *journey) startOn(s *site) {
	s.send(ssntp.Start, s.id.String(), j.start)
	s.eventually("its start", func() bool {
		report := s.states[j.start.Instance]
		return report.State == cluster.Active && report.Generation == j.start.Generation || s.engine.runs(j.start.Instance) && report.State == cluster.Gone
	})
}

// files returns the paths of the instance's files on a node. The first is in its volume.
func (j *journey) files(s *site) []string {
	if j.snapshot == "" {
		return nil
	}
	return []string{
		filepath.Join(s.volumes, j.start.Volumes[0].ID, "files", "file"),
		filepath.Join(s.engine.own(j.start.Instance), "file"),
		filepath.Join(s.volumes, ".snapshots", j.snapshot, "part", "file"),
	}
}

// plan prepares a new attempt.
func (j *journey) plan() {
	next := j.start
	next.Generation++
	next.Network.Subnet = payload.SubnetPaths{}
	j.attempt = task.Move{
		Attempt: uuid.NewString(),
		Ticket:  task.Ticket{From: j.from.id.String(), To: j.to.id.String(), Secret: rand.Text()},
		MoveSet: task.MoveSet{Instances: []task.MovingInstance{{Start: next, Running: true}}},
		Options: cluster.MoveOptions{MaxPause: cluster.Duration(patience)},
		Tokens:  map[string]uint64{},
	}
	for _, v := range j.start.Volumes {
		j.attempt.MoveSet.Volumes = append(j.attempt.MoveSet.Volumes, cluster.Part{Role: cluster.PartVolume, Volume: v.ID, Content: v.Content})
		j.attempt.Tokens[v.ID] = next.Generation
	}
	if j.snapshot != "" {
		j.attempt.MoveSet.Snapshots = []task.MovingSnapshot{{ID: j.snapshot}}
	}
}

func (j *journey) step(step task.MoveStep) (task.Result, error) {
	on := j.from
	if slices.Contains([]task.MoveStep{task.MoveExpect, task.MoveInstall, task.MoveForget, task.MoveDiscard}, step) {
		on = j.to
	}
	j.attempt.Step = step
	result, err := on.mover.Step(j.Context(), j.attempt, func(cluster.CopyProgress) {})
	if result.Port != 0 {
		j.attempt.Address = transfertest.Address(result.Port)
	}
	j.live = j.live || result.Live
	return result, err
}

func (j *journey) steps(steps ...task.MoveStep) {
	j.Helper()
	for _, step := range steps {
		if _, err := j.step(step); err != nil {
			j.Fatalf("%s: %v", step, err)
		}
	}
}

func (j *journey) seal() { j.steps(task.MoveExpect, task.MoveBegin, task.MoveCopy, task.MoveFinish) }

// arrive starts the next generation on the target.
func (j *journey) arrive() {
	j.start.Generation++
	for n := range j.start.Volumes {
		j.start.Volumes[n].Made = true
	}
	j.startOn(j.to)
}

// isOn waits until the instance runs on one node with all its data, and the other has nothing.
func (j *journey) isOn(here, other *site, written string) {
	j.Helper()
	id := j.start.Instance
	here.until("it runs", func() bool { return here.engine.runs(id) })
	here.isTidy()
	other.isTidy()
	for n, name := range j.files(here) {
		if got, err := os.ReadFile(name); string(got) != []string{written, "early", "early"}[n] {
			j.Errorf("%s has %q: %v", name, got, err)
		}
	}
	for _, name := range j.files(other) {
		if _, err := os.Stat(name); err == nil {
			j.Errorf("%s is left", name)
		}
	}
	if len(other.instances()) > 0 || other.engine.condition(id) != driver.Absent {
		j.Errorf("the other node has %v, and its carrier is %s", other.instances(), other.engine.condition(id))
	}
}

var moveSteps = []task.MoveStep{task.MoveExpect, task.MoveBegin, task.MoveCopy, task.MoveFinish, task.MoveInstall, task.MoveDrop, task.MoveForget}

// A restart during a session ends it, and both nodes clean up by themselves. A later one changes
// nothing.
func TestMoveSurvivesARestartAfterEachStep(t *testing.T) {
	for _, kind := range []cluster.Kind{cluster.KindContainer, cluster.KindVM} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			j := newJourney(t, kind)
			for n := range 3 {
				for _, victim := range []*site{j.to, j.from} {
					if n == 0 && victim == j.from {
						continue // it knows nothing yet
					}
					j.steps(moveSteps[:n+1]...)
					victim.restart()
					j.isOn(j.from, j.to, "early")
					if _, err := j.step(task.MoveFinish); cluster.CauseOf(err) != cluster.CauseInterrupted {
						t.Fatalf("finishing after a restart: %v", err)
					}
					j.plan()
				}
			}
			j.seal()
			for _, step := range moveSteps[4:] {
				j.from.restart()
				j.to.restart()
				if j.from.engine.runs(j.start.Instance) || j.to.engine.runs(j.start.Instance) {
					t.Fatalf("it runs before %s", step)
				}
				j.steps(step, step)
			}
			j.to.restart()
			if kind == cluster.KindVM && (!j.live || j.to.engine.condition(j.start.Instance) != driver.Created) {
				t.Fatalf("live: %t; the guest on the target is %s", j.live, j.to.engine.condition(j.start.Instance))
			}
			j.arrive()
			j.isOn(j.to, j.from, lastWords)
		})
	}
}

func TestSealedInstanceWaitsForItsRelease(t *testing.T) {
	for _, kind := range []cluster.Kind{cluster.KindContainer, cluster.KindVM} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			j := newJourney(t, kind)
			id := j.start.Instance
			j.seal()
			record := filepath.Join(launcher.InstancesDirectory(filepath.Join(j.from.dir, "launcher")), id, "instance.json")
			j.from.until("a record that older launchers refuse", func() bool {
				var r struct{ Version int }
				data, _ := os.ReadFile(record)
				return json.Unmarshal(data, &r) == nil && r.Version == 2
			})
			j.from.restart()
			j.from.eventually("its pause", func() bool { return j.from.states[id].State == cluster.Active && j.from.states[id].Paused })
			if j.from.engine.runs(id) {
				t.Error("the sealed instance runs")
			}
			j.steps(task.MoveDiscard, task.MoveRelease)
			if _, err := j.step(task.MoveInstall); !errors.Is(err, cluster.ErrNotFound) {
				t.Errorf("installing a discarded copy: %v", err)
			}
			j.steps(task.MoveDrop) // a late one erases nothing
			j.isOn(j.from, j.to, lastWords)
			j.from.eventually("its report", func() bool { return j.from.states[id].State == cluster.Active && !j.from.states[id].Paused })
			if report := j.from.state(id); report.Generation != 1 || report.Restarts != 0 {
				t.Errorf("after the release it is %+v", report)
			}
		})
	}
}

func TestMoveBackReplacesAStaleCopy(t *testing.T) {
	j := newJourney(t, cluster.KindContainer)
	volume := j.start.Volumes[0].ID
	j.steps(moveSteps...)
	j.arrive()
	j.from, j.to = j.to, j.from
	stale := j.files(j.to)[0]
	require.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(stale), 0o755), os.WriteFile(stale, []byte("stale"), 0o600)))
	j.start.Volumes = slices.Clone(j.start.Volumes)
	j.start.Volumes[0].Target = "/own" // it now covers the container's own data, which must move all the same
	j.plan()
	j.steps(moveSteps[:5]...)
	if result, err := j.step(task.MoveDiscard); err != nil || !result.Installed {
		t.Errorf("discarding an installed copy: %+v, %v", result, err)
	}
	j.steps(moveSteps[5:]...)
	j.arrive()
	j.isOn(j.to, j.from, lastWords)
	j.to.restart()
	j.to.eventually("its token", func() bool {
		return slices.ContainsFunc(j.to.listed, func(i payload.Inventory) bool { return i.Tokens[volume] == 3 })
	})
	if trash.Count(j.to.volumes) != 1 {
		t.Error("the stale copy is not in the trash")
	}
}

func TestTargetRefusesBeforeAnythingStops(t *testing.T) {
	j := newJourney(t, cluster.KindContainer)
	j.attempt.MoveSet.Instances[0].Start.Spec.Requirements.MemoryMiB = 1 << 30
	j.steps(task.MoveExpect)
	if _, err := j.step(task.MoveBegin); !errors.Is(err, cluster.ErrNoCapacity) {
		t.Errorf("without memory: %v", err)
	}
	j.isOn(j.from, j.to, "early")
}

func TestLastPassEndsAtMaxPause(t *testing.T) {
	j := newJourney(t, cluster.KindContainer)
	j.steps(task.MoveExpect)
	j.attempt.Options.MaxPause = cluster.Duration(time.Millisecond)
	j.steps(task.MoveBegin, task.MoveCopy)
	j.from.engine.stopping.Store(new(func(context.Context) {
		for n := range 500 {
			_ = os.WriteFile(fmt.Sprint(j.files(j.from)[0], n), nil, 0o600)
		}
	}))
	if _, err := j.step(task.MoveFinish); !errors.Is(err, cluster.ErrTimeout) {
		t.Fatalf("a last pass that is too long: %v", err)
	}
	j.steps(task.MoveDiscard)
	j.isOn(j.from, j.to, "early")
}

func TestCommandsDuringAMove(t *testing.T) {
	j := newJourney(t, cluster.KindContainer)
	id, source := j.start.Instance, j.from.id.String()
	j.steps(task.MoveExpect, task.MoveBegin, task.MoveCopy)
	j.start.Generation++
	j.from.engine.stopping.Store(new(func(ctx context.Context) {
		j.from.engine.stopping.Store(nil)
		j.from.send(ssntp.Start, source, j.start)
		<-ctx.Done()
	}))
	if _, err := j.step(task.MoveFinish); !errors.Is(err, cluster.ErrConflict) {
		t.Fatalf("a restart before the seal: %v", err)
	}
	j.startOn(j.from)
	j.isOn(j.from, j.to, "early")

	j.plan()
	j.seal()
	j.from.send(ssntp.Delete, source, payload.Delete{Instance: id, Generation: j.start.Generation})
	j.from.becomes(id, cluster.Gone)
	if listed, _ := j.step(task.MoveList); len(listed.Attempts) != 1 || len(listed.Attempts[0].Instances) != 0 {
		t.Errorf("after a deletion the source lists %+v", listed.Attempts)
	}
}

// After a rollback the target's guest never gets its Start.
func TestForgottenGuestIsReported(t *testing.T) {
	j := newJourney(t, cluster.KindVM)
	id := j.start.Instance
	j.steps(moveSteps[:5]...)
	j.from.stop()
	j.steps(task.MoveForget)
	j.to.eventually("its report", func() bool { return slices.Contains(j.to.history[id], cluster.Stopped) })
	j.to.send(ssntp.Delete, j.to.id.String(), payload.Delete{Instance: id, Generation: 1})
	j.to.until("its deletion", func() bool { return j.to.engine.condition(id) == driver.Absent && len(j.to.instances()) == 0 })
}
