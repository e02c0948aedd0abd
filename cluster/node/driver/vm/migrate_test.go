package vm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/drivertest"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/require"
)

// wire connects two drivers. It can stall all streams but the control stream.
type wire struct {
	stalled atomic.Bool
	mu      sync.Mutex
	waiting map[string]net.Conn
	all     []net.Conn
	opening func(name string) // may be nil
}

func (w *wire) stream(_ context.Context, name string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if conn := w.waiting[name]; conn != nil {
		return conn, nil
	}
	if w.opening != nil {
		w.opening(name)
	}
	first, file, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer file.Close()
	second, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	w.all = append(w.all, first, second)
	if name != controlStream {
		first, second = stalling{first.(*net.UnixConn), w}, stalling{second.(*net.UnixConn), w}
	}
	w.waiting[name] = second
	return first, nil
}

func (w *wire) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, conn := range w.all {
		conn.Close()
	}
}

type stalling struct {
	*net.UnixConn
	wire *wire
}

func (s stalling) Write(data []byte) (int, error) {
	for s.wire.stalled.Load() {
		if _, err := s.UnixConn.Write(nil); err != nil {
			return 0, err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return s.UnixConn.Write(data)
}

// journey is one attempt to move an instance.
type journey struct {
	*wire
	from, to bench
	id       string
	out      driver.Emigration
	in       driver.Immigration
	blocking bool // the mirrors begin in blocking mode
}

func newJourney(t *testing.T, from, to bench, instance driver.Instance, live bool) *journey {
	t.Helper()
	j := &journey{wire: &wire{waiting: map[string]net.Conn{}}, from: from, to: to, id: instance.ID}
	t.Cleanup(func() { j.cut(); to.Delete(context.Background(), instance.ID) })
	staging := t.TempDir()
	disks := from.own(t, instance.ID, staging)
	instance.Generation, instance.Volumes = instance.Generation+1, slices.Clone(instance.Volumes)
	for i, v := range instance.Volumes {
		if v.Place.File.Path != "" {
			disks = append(disks, driver.DiskCopy{Role: cluster.PartVolume, Volume: v.ID, From: v.Place.File, To: filepath.Join(staging, v.ID)})
			instance.Volumes[i].Place.File = disk.Qcow2(filepath.Join(staging, v.ID+".installed"))
		}
	}
	j.out = driver.Emigration{Streams: j.stream, Live: live, MaxPause: 3 * drivertest.Patience}
	j.in = driver.Immigration{Streams: j.stream, Instance: instance}
	for _, one := range disks {
		j.out.Disks = append(j.out.Disks, driver.DiskCopy{Role: one.Role, Volume: one.Volume, From: one.From})
		j.in.Disks = append(j.in.Disks, driver.DiskCopy{Role: one.Role, Volume: one.Volume, To: one.To})
	}
	if live {
		var err error
		j.in.Blueprint, err = from.Blueprint(t.Context(), instance.ID)
		require.NoError(t, err)
	}
	return j
}

func (j *journey) run(ctx context.Context) (sent, received error) {
	var target sync.WaitGroup
	target.Go(func() { received = j.to.Immigrate(ctx, j.in) })
	e := j.from.newEmigrant(j.id, j.out)
	e.blocking = j.blocking
	sent = driver.Classify(e.send(ctx))
	target.Wait()
	return sent, received
}

func (j *journey) succeeds(t *testing.T) {
	t.Helper()
	require.NoError(t, errors.Join(j.run(t.Context())))
}

// commit resumes the guest on the target, as a launcher does, and deletes the source.
func (j *journey) commit(t *testing.T) driver.Instance {
	t.Helper()
	for _, one := range j.in.Disks {
		if one.Role == cluster.PartVolume {
			require.NoError(t, os.Rename(one.To, one.To+".installed"))
		}
	}
	require.NoError(t, j.to.Driver.Create(t.Context(), j.in.Instance, nil))
	require.NoError(t, j.to.Start(t.Context(), j.id))
	require.NoError(t, j.from.Delete(t.Context(), j.id))
	return j.in.Instance
}

// sameDisks compares the disks on both nodes while no guest runs.
func (j *journey) sameDisks(t *testing.T) {
	t.Helper()
	for i, one := range j.in.Disks {
		from, to := j.out.Disks[i].From, disk.Qcow2(one.To)
		if j.out.Live && one.Role != cluster.PartVolume {
			to = j.to.own(t, j.id, "")[i].From
		}
		name := fmt.Sprintf(`json:{"driver":%q,"file":{"filename":%q}}`, from.Format, from.Path)
		tool(t, "qemu-img", "compare", "-U", "-F", string(to.Format), name, to.Path)
	}
}

func (b bench) is(t *testing.T, id string, want qemu.Status) {
	t.Helper()
	require.NoError(t, b.carrier(id).talk(t.Context(), func(monitor *qemu.Monitor) error { return expect(t.Context(), monitor, want) }))
}

// attendOnce does what the driver's monitor does periodically.
func (b bench) attendOnce(t *testing.T, id string) {
	t.Helper()
	c := b.carrier(id)
	monitor, err := b.greet(t.Context(), c)
	require.NoError(t, err)
	defer monitor.Close()
	b.recoverCopy(t.Context(), c)
	_, err = b.ask(t.Context(), c, monitor, false)
	require.NoError(t, err)
}

// memory returns the memory of a paused guest above its first MiB.
func (b bench) memory(t *testing.T, instance driver.Instance) []byte {
	t.Helper()
	directory, err := os.MkdirTemp("", "memory")
	require.NoError(t, err)
	defer os.RemoveAll(directory)
	require.NoError(t, os.Chmod(directory, 0o777)) // for QEMU's user
	path := filepath.Join(directory, "dump")
	require.NoError(t, b.carrier(instance.ID).talk(t.Context(), func(monitor *qemu.Monitor) error {
		return monitor.Execute(t.Context(), "pmemsave", map[string]any{"val": 1 << 20, "size": (instance.Spec.Requirements.MemoryMiB - 1) << 20, "filename": path}, nil)
	}))
	dump, err := os.ReadFile(path)
	require.NoError(t, err)
	return dump
}

// at returns the counter after it has moved.
func (c counter) at(t *testing.T, b bench, instance driver.Instance) counter {
	t.Helper()
	c.bench, c.instance = b, instance
	directory := t.TempDir()
	v := instance.Volumes[0]
	c.copies.Disks = append(b.own(t, instance.ID, directory), driver.DiskCopy{Role: cluster.PartVolume, Volume: v.ID, From: v.Place.File, To: filepath.Join(directory, "copy")})
	_, _, c.files = b.blocks(t, instance.ID)
	return c
}

func TestMigrationWithStop(t *testing.T) {
	require.Slow(t)
	c := newCounter(t, t.TempDir(), nil)
	c.advances(t, 0)
	target := newBench(t)
	j := newJourney(t, c.bench, target, c.instance, false)
	j.succeeds(t) // the guest ignores the power button
	c.becomes(t, j.id, driver.Ended)
	j.sameDisks(t)
	count(t, exported(t, j.in.Disks[0].To), exported(t, j.in.Disks[1].To))
	require.NoError(t, c.Stay(t.Context(), j.id))
	c.becomes(t, j.id, driver.Ended)

	j = newJourney(t, c.bench, target, c.instance, false)
	j.succeeds(t)
	j.sameDisks(t)

	j = newJourney(t, c.bench, target, c.instance, false)
	j.out.Report = func(cluster.CopyProgress) { require.NoError(t, c.Start(t.Context(), j.id)) }
	if sent, received := j.run(t.Context()); cluster.CauseOf(sent) != cluster.CauseInterrupted || received == nil {
		t.Errorf("a start during the copy: %v; %v", sent, received)
	}
	c.advances(t, 0)

	// A shutdown cannot be taken back, so Stay completes it.
	j = newJourney(t, c.bench, target, c.instance, false)
	j.out.Pausing = j.cut
	if sent, _ := j.run(t.Context()); cluster.CauseOf(sent) != cluster.CauseInterrupted {
		t.Errorf("a broken link during the shutdown: %v", sent)
	}
	require.NoError(t, c.Stay(t.Context(), j.id))
	if status, err := c.Status(t.Context(), j.id); err != nil || status.Condition != driver.Ended {
		t.Errorf("after Stay it is %+v, %v", status, err)
	}
}

func TestMigrationThereAndBack(t *testing.T) {
	require.Slow(t)
	c := newCounter(t, t.TempDir(), nil)
	last := c.advances(t, 0)
	other := newBench(t)
	for _, blocking := range []bool{false, true} {
		j := newJourney(t, c.bench, other, c.instance, true)
		j.blocking, j.in.Instance.Spec.Requirements.MemoryMiB = blocking, 96 // a resize that waits for a restart
		require.NoError(t, other.CheckBlueprint(t.Context(), j.in.Blueprint))
		j.succeeds(t)
		j.sameDisks(t)

		// New launchers take over on both nodes.
		j.from, j.to = j.from.reopen(t, j.from.config.Instances), j.to.reopen(t, j.to.config.Instances)
		j.from.attendOnce(t, j.id)
		j.to.attendOnce(t, j.id)
		if _, err := j.from.CopyDisks(t.Context(), j.id, c.copies); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("a snapshot of a guest that has left: %v", err)
		}
		if err := j.to.StartConfirmed(t.Context(), j.id, func(context.Context) error { return cluster.ErrUnavailable }); err == nil {
			t.Error("it started without its confirmation")
		}
		j.from.is(t, j.id, qemu.Migrated)
		j.to.is(t, j.id, qemu.Paused)
		j.to.becomes(t, j.id, driver.Created)

		c, other = c.at(t, j.to, j.commit(t)), j.from
		c.becomes(t, j.id, driver.Running)
		last = c.advances(t, last)
	}
}

func TestMigrationFailures(t *testing.T) {
	require.Slow(t)
	c := newCounter(t, t.TempDir(), nil)
	last := c.advances(t, 0)
	target := newBench(t)
	small, _ := require.Disk(t, 16<<20)
	quota := c.limited(t, c.instance).quota
	broken := errors.New("broken")
	// On a slow machine a short MaxPause can also fail an earlier step, so any error will do.
	errStalled := errors.New("stalled")
	at := func(stream string, do func()) func(string) {
		return func(name string) {
			if strings.HasPrefix(name, stream) {
				do()
			}
		}
	}
	for name, test := range map[string]struct {
		change func(*journey, context.CancelFunc)
		want   error
	}{
		"a full target":     {func(j *journey, _ context.CancelFunc) { j.in.Disks[1].To = filepath.Join(small, "copy") }, cluster.ErrNoCapacity},
		"a detached volume": {func(j *journey, _ context.CancelFunc) { j.in.Instance.Volumes = nil }, cluster.ErrUnavailable},
		"a stalled handshake": {func(j *journey, _ context.CancelFunc) {
			j.out.MaxPause, j.opening = time.Second, at("disk", func() { j.stalled.Store(true) })
		}, errStalled},
		"a stalled link that blocks writes": {func(j *journey, _ context.CancelFunc) {
			j.out.MaxPause, j.blocking = 2*time.Second, true
			j.out.CaughtUp = func(ctx context.Context) error { j.stalled.Store(true); <-ctx.Done(); return ctx.Err() }
		}, errStalled},
		"no time for a pause":        {func(j *journey, _ context.CancelFunc) { j.out.MaxPause = time.Nanosecond }, cluster.ErrConflict},
		"cancelled in the mirror":    {func(j *journey, cancel context.CancelFunc) { j.out.Report = func(cluster.CopyProgress) { cancel() } }, context.Canceled},
		"refused after the mirror":   {func(j *journey, _ context.CancelFunc) { j.out.CaughtUp = func(context.Context) error { return broken } }, broken},
		"a killed target":            {func(j *journey, _ context.CancelFunc) { j.opening = at(memoryStream, target.carrier(j.id).Kill) }, cluster.ErrUnavailable},
		"a broken link in the pause": {func(j *journey, _ context.CancelFunc) { j.out.Pausing = j.cut }, cluster.ErrUnavailable},
		"a stalled link in the pause": {func(j *journey, _ context.CancelFunc) {
			j.out.MaxPause, j.out.Pausing = 2*time.Second, func() { j.stalled.Store(true) }
		}, errStalled},
		"not committed": {func(*journey, context.CancelFunc) {}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			j := newJourney(t, c.bench, target, c.instance, true)
			test.change(j, cancel)
			sent, received := j.run(ctx)
			t.Log("the source says:", sent)
			if test.want == errStalled && sent != nil {
				sent = errStalled
			}
			if !errors.Is(sent, test.want) || (received == nil) != (test.want == nil) {
				t.Errorf("the source says %v, want %v; the target says %v", sent, test.want, received)
			}
			if received != nil && target.Trace(j.id) {
				t.Error("the target has kept something")
			}
			require.NoError(t, c.reopen(t, c.config.Instances).Stay(t.Context(), j.id))
			c.untouched(t)
			if now := c.limited(t, c.instance).quota; now != quota {
				t.Errorf("the guest's CPU quota is %s, was %s", now, quota)
			}
		})
	}
	c.advances(t, last)

	// The target loses the guest's memory after the commit, and boots it.
	j := newJourney(t, c.bench, target, c.instance, true)
	j.succeeds(t)
	j.sameDisks(t)
	require.NoError(t, target.carrier(j.id).End(t.Context(), 0, drivertest.Patience))
	j.commit(t)
	target.is(t, j.id, qemu.Running)
}

// The launcher dies while QEMU waits to switch over, and the next one's monitor resumes the guest.
// That guest was started without padding, so QEMU before 9.0 needs it paused all along.
func TestMigrationOfUnpaddedGuest(t *testing.T) {
	require.Slow(t)
	b, target := newBench(t), newBench(t)
	instance := b.instance()
	t.Cleanup(func() { b.Delete(context.Background(), instance.ID) })
	require.NoError(t, b.Create(t.Context(), instance, nil))
	c := b.carrier(instance.ID)
	described, err := c.describe()
	require.NoError(t, err)
	turn, err := c.Take(t.Context())
	require.NoError(t, err)
	defer turn.Close()
	require.NoError(t, b.spawn(t.Context(), c, described, qemu.Accelerator{Kind: qemu.TCG}, turn, func(m *qemu.Machine) { m.Padded = false }))
	b.says(t, instance.ID, "it waits")

	require.NoError(t, c.talk(t.Context(), func(monitor *qemu.Monitor) error {
		ours, its, err := socketPair()
		require.NoError(t, err)
		defer ours.Close()
		defer its.Close()
		go relay(io.Discard, ours)
		require.NoError(t, errors.Join(os.WriteFile(c.File(copyFile), make([]byte, migrating), 0o600), monitor.Migrate(t.Context(), its, time.Minute)))
		return monitor.AwaitMigration(t.Context(), nil, func(m qemu.Migration) (bool, error) { return m.Held(), m.Err() })
	}))
	b.attendOnce(t, instance.ID)
	b.is(t, instance.ID, qemu.Running)

	j := newJourney(t, b, target, instance, true)
	running, err := parseBlueprint(j.in.Blueprint)
	require.NoError(t, err)
	var paused atomic.Bool
	j.out.Pausing = func() { paused.Store(true) }
	j.out.Report = func(p cluster.CopyProgress) {
		if strings.Contains(p.Step, "memory") && running.Major < 9 && !paused.Load() {
			t.Error("its memory is copied while it runs")
		}
	}
	j.succeeds(t)
	j.commit(t)
	target.is(t, j.id, qemu.Running)
}

// The guest has every optional device, a gap in its disk ports, and keeps changing its memory.
func TestMigrationOfTinyGuest(t *testing.T) {
	require.Slow(t)
	for _, firmware := range []cluster.Firmware{cluster.BIOS, cluster.UEFI} {
		t.Run(string(firmware), func(t *testing.T) {
			t.Parallel()
			b, other := newBench(t), newBench(t)
			instance := b.instance()
			want := configured(t, &instance)
			withAgent(&instance)
			instance.Spec.Requirements.MemoryMiB, instance.Spec.Firmware, instance.Spec.Image, instance.Image = 256, firmware, "tiny", tinyImage(t)
			gone, fixed, late := volume(t, "gone"), volume(t, "read"), volume(t, "late")
			fixed.ReadOnly = true
			instance.Volumes = []driver.Volume{gone, fixed}
			require.NoError(t, b.Driver.Create(t.Context(), instance, nil))
			b.begin(t, instance)
			b.awaitBoot(t, instance.ID, 1)
			require.NoError(t, errors.Join(b.Attach(t.Context(), instance.ID, late), b.Detach(t.Context(), instance.ID, gone.ID)))
			instance.Volumes = []driver.Volume{late, fixed}
			b.types(t, instance.ID, "kept=$((6 * 7)); while :; do head -c 300000 /dev/urandom >/root/busy; sync; sleep 0.1; done & echo busy $kept", "busy 42")
			for range 2 {
				j := newJourney(t, b, other, instance, true)
				j.succeeds(t)
				if !bytes.Equal(b.memory(t, instance), other.memory(t, instance)) {
					t.Error("the memory differs")
				}
				j.sameDisks(t)
				instance, b, other = j.commit(t), other, b
				b.types(t, instance.ID, "echo 3 >/proc/sys/vm/drop_caches; echo $kept $(head -c 4 "+byID(fixed)+") $(head -c 4 "+byID(late)+")", "42 read late")
				b.types(t, instance.ID, configuredChecks, want)
			}
			require.NoError(t, b.Detach(t.Context(), instance.ID, late.ID))
			instance.Volumes = instance.Volumes[1:]
			j := newJourney(t, b, other, instance, false)
			j.out.Grace = 3 * drivertest.Patience
			j.succeeds(t)
			if status := b.becomes(t, instance.ID, driver.Ended); status.Killed || status.Interrupted {
				t.Errorf("it did not shut down: %+v", status)
			}
			j.sameDisks(t)
		})
	}
}

// testMigrationInCeph moves a guest whose volume stays in Ceph.
func testMigrationInCeph(t *testing.T, servers cephtest.Cluster, disks *ceph.Driver) {
	v := driver.Volume{ID: uuid.NewString()}
	require.NoError(t, disks.Create(t.Context(), storage.Volume{ID: v.ID, Content: cluster.ContentDisk, SizeMiB: countedBytes >> 20}, storage.Origin{}))
	place, err := disks.Find(t.Context(), v.ID)
	require.NoError(t, err)
	v.Place = place
	c := newCounter(t, t.TempDir(), func(instance *driver.Instance) { instance.Volumes = []driver.Volume{v} })
	b, other, instance, last := c.bench, newBench(t), c.instance, 0
	for token, changes := uint64(1), 0; changes < 2; token++ {
		holders, err := disks.Holders(t.Context(), v.ID)
		require.NoError(t, err)
		j := newJourney(t, b, other, instance, true)
		j.succeeds(t)
		dump := filepath.Join(t.TempDir(), "volume")
		servers.RBD(t, "export", "--no-progress", cephtest.Pool+"/"+v.ID, dump)
		raw, err := os.ReadFile(dump)
		require.NoError(t, err)
		root := filepath.Join(t.TempDir(), "root")
		tool(t, "qemu-img", "convert", "-U", "-f", "qcow2", "-O", "qcow2", other.carrier(j.id).File(diskFile), root)
		if now := count(t, exported(t, root), raw); now > last {
			last, changes = now, changes+1
		} else if token > 10 {
			t.Fatalf("the guest does not count beyond %d", last)
		}
		require.NoError(t, disks.Succeed(t.Context(), v.ID, token, holders))
		require.NoError(t, other.StartConfirmed(t.Context(), j.id, func(ctx context.Context) error { return disks.Confirm(ctx, v.ID, token) }))
		instance, b, other = j.commit(t), other, b
	}
}

func TestDowntimeGrowsUntilTheMigrationGivesUp(t *testing.T) {
	const maxPause = 30 * time.Second
	var allowed []time.Duration
	for passes := range 100 {
		if next, hopeful := downtime(passes, maxPause); hopeful {
			allowed = append(allowed, next)
		}
	}
	if len(allowed) == 100 || !slices.IsSorted(allowed) || allowed[patientPasses] != firstDowntime || allowed[len(allowed)-1] != maxPause/4 {
		t.Errorf("the downtimes are %v", allowed)
	}
}

func TestOnlyMirrorsWithABacklogStall(t *testing.T) {
	var s sender
	for second, c := range []struct {
		done, total int64
		stalled     bool
	}{{0, 9, false}, {9, 9, false}, {9, 9, false}, {9, 9, false}, {9, 10, false}, {9, 10, true}} {
		err := s.checkProgress([]qemu.Mirror{{Done: c.done, Total: c.total}}, time.Second, time.Unix(int64(second), 0))
		if (err != nil) != c.stalled {
			t.Errorf("second %d: %v", second, err)
		}
	}
}
