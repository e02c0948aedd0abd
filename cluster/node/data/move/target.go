package move

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// lingering is how long the target keeps the link open for the source to read its last notice.
const lingering = 10 * time.Second

// target is the session of an attempt's target.
type target struct {
	*Mover
	attempt *attempt
	set     task.MoveSet

	link     *transfer.Link
	control  control
	manifest manifest
	places   []string // by part: the directory, or the file of a VM's disk
	incoming map[string]driver.Instance
}

// expect opens the target's session, and returns its port.
func (m *Mover) expect(step task.Move) (uint16, error) {
	a, err := m.newAttempt(step)
	if err != nil {
		return 0, err
	}
	link, port, err := m.config.Port.Expect(step.Attempt, step.Ticket)
	if err != nil {
		return 0, err
	}
	t := &target{Mover: m, attempt: a, set: step.MoveSet, link: link, incoming: map[string]driver.Instance{}}
	if err := m.open(a, t.run); err != nil {
		return 0, errors.Join(err, link.Close())
	}
	return port, nil
}

func (t *target) run(ctx context.Context) error {
	defer t.link.Close()
	context.AfterFunc(ctx, func() { _ = t.link.Close() }) // it ends blocked reads and writes
	go func() {
		<-t.link.Done()
		t.attempt.cancel(interrupted("the connection to the move's source has ended: %v", t.link.Err()))
	}()
	waiting, stop := context.WithTimeout(ctx, t.scaled(task.MoveIdle))
	conn, err := t.link.Stream(waiting, controlStream)
	if stop(); err != nil {
		return err
	}
	t.control = newControl(conn)
	last := notice{Reached: complete}
	if err = t.receive(ctx); err != nil {
		last = failureNotice(t.explainFullDisk(err))
	}
	if last.Cause == cluster.CauseInterrupted { // a source that has failed first knows the reason
		_ = wait.Sleep(ctx, t.scaled(2*explanationWait))
	}
	if t.control.Encode(last) == nil {
		select {
		case <-ctx.Done():
		case <-time.After(t.scaled(lingering)):
		}
	}
	return err
}

func isFull(err error) bool {
	return errors.Is(err, disk.ErrNoRoom) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// explainFullDisk turns an out-of-space error into one with the size needed and the remedies.
func (t *target) explainFullDisk(err error) error {
	if isFull(err) {
		return fmt.Errorf("%w: the disk of %s has no room for the move's %d MiB; free some space there, or choose another node",
			cluster.ErrNoCapacity, t.host.Name(), t.manifest.mib())
	}
	return err
}

// receive returns when the copy is complete and the target is prepared.
func (t *target) receive(ctx context.Context) error {
	if err := t.control.Decode(&t.manifest); err != nil {
		return err
	}
	if err := t.accept(ctx); err != nil {
		return err
	}
	if err := t.control.Encode(notice{Reached: accepted}); err != nil {
		return err
	}
	err := disk.WhileRoom(ctx, t.attempt.directory, func(ctx context.Context) error {
		all, ctx := errgroup.WithContext(ctx)
		all.Go(func() error { return t.fetchImages(ctx) })
		for n, p := range t.manifest.Parts {
			if p.VM == "" {
				all.Go(func() error { return t.receiveDirectory(ctx, n) })
			}
		}
		for n := range t.manifest.VMs {
			all.Go(func() error { return t.immigrate(ctx, n) })
		}
		if err := all.Wait(); err != nil {
			return context.Cause(ctx)
		}
		return nil
	})
	if err == nil {
		err = t.checkEngines(ctx) // this is the last moment at which the source can resume
	}
	if err != nil {
		return err
	}
	return t.prepare(t.attempt)
}

// engineLimit is how long an engine may take to answer a ping.
const engineLimit = 10 * time.Second

// checkEngines refuses the move if an engine could not start its instances. Nothing else in a move
// of an uploaded image would notice that.
func (t *target) checkEngines(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, max(engineLimit, t.scaled(engineLimit)))
	defer cancel()
	for _, i := range t.set.Instances {
		if engine, able := t.host.Driver(i.Start.Kind).(driver.Pinger); able && engine.Ping(limited) != nil {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			err := fmt.Errorf("%w: the engine of %s does not answer; restart it, or choose another node", cluster.ErrConflict, t.host.Name())
			return cluster.WithCause(err, cluster.CauseNoNode)
		}
	}
	return nil
}

// accept checks that the node can take the instances and data, and creates the staging directories.
func (t *target) accept(ctx context.Context) error {
	if err := t.manifest.check(t.attempt.Attempt); err != nil {
		return err
	}
	if err := t.checkEngines(ctx); err != nil {
		return err
	}
	arrival, err := t.host.Reserve(t.set.Instances)
	if err != nil {
		return err
	}
	t.attempt.arrival = arrival
	for _, one := range t.manifest.VMs {
		if t.migrator() == nil {
			return fmt.Errorf("%w: %s cannot receive VMs; choose another node", cluster.ErrNoCapacity, t.host.Name())
		}
		if one.Blueprint != nil {
			err = t.migrator().CheckBlueprint(ctx, one.Blueprint)
		} else {
			err = cluster.Wrap(t.migrator().CheckBlueprint(ctx, nil), "the VM could not start on %s", t.host.Name())
		}
		if err != nil {
			return err
		}
	}
	if err := t.reserveRoom(ctx, t.attempt, t.manifest.bytes()); err != nil {
		return err
	}
	if err := t.create(t.attempt, t.manifest); err != nil {
		return err
	}
	for _, p := range t.manifest.Parts {
		place, err := t.stage(p)
		if err != nil {
			return err
		}
		t.places = append(t.places, place)
	}
	return t.stageInstances(ctx)
}

// reserveRoom checks that the copy fits, in addition to what other incoming moves have yet to
// write.
func (m *Mover) reserveRoom(ctx context.Context, own *attempt, size int64) error {
	promised := map[string]int64{} // by directory
	m.update(func() {
		own.promised = size
		for _, a := range m.attempts {
			if !a.prepared && a.promised > 0 {
				promised[a.directory] = a.promised
			}
		}
	})
	var needed int64
	for directory, bytes := range promised {
		needed += max(0, bytes-usage.Allocated(directory))
	}
	return m.config.Worker.MakeRoom(ctx, filepath.Dir(m.area()), needed)
}

func (t *target) isLive(id string) bool {
	return slices.ContainsFunc(t.manifest.VMs, func(one vm) bool { return one.ID == id && one.Blueprint != nil })
}

// stage makes the parent of a part's copy, and returns the copy's path.
func (t *target) stage(p part) (place string, err error) {
	switch {
	case p.Volume != "":
		place = t.attempt.path(volumesDir, p.Volume)
	case p.Snapshot != "":
		place = t.attempt.path(snapshotsDir, p.Snapshot)
	case p.VM != "" && t.isLive(p.VM):
		return "", nil // the driver puts it into the instance
	default:
		own := cluster.Part{Role: p.Role, Target: p.Target, Content: cluster.ContentDisk}
		if p.Role == cluster.PartImageVolume {
			own.Content = cluster.ContentFiles
		}
		parent := t.attempt.path(instancesDir, p.Instance)
		if err := errors.Join(makeDirectory(parent), os.WriteFile(filepath.Join(parent, broughtFile), nil, 0o600)); err != nil {
			return "", err
		}
		if place, err = worker.StageWaiting(parent, own); err != nil {
			return "", err
		}
		if own.Content == cluster.ContentFiles {
			place = local.PlaceIn(place, own.Content).Directory
		}
	}
	if p.VM != "" {
		place = local.PlaceIn(place, cluster.ContentDisk).File.Path
	}
	return place, makeDirectory(filepath.Dir(place))
}

// stageInstances records the VMs that arrive live. If the node has stale waiting data for an
// instance, it stages a directory for that instance, even an empty one, so that Install replaces
// the stale data.
func (t *target) stageInstances(ctx context.Context) error {
	for _, i := range t.set.Instances {
		id := i.Start.Instance
		if exists(t.config.Worker.WaitingDirectory(id)) {
			if err := makeDirectory(t.attempt.path(instancesDir, id)); err != nil {
				return err
			}
		}
		if !t.isLive(id) {
			continue
		}
		instance, err := t.attempt.arrival.Receive(ctx, id)
		if err != nil {
			return cluster.Wrap(err, "instance %s", i.Start.Name)
		}
		for n, v := range i.Start.Volumes {
			if v.Storage != cluster.StorageCeph {
				instance.Volumes[n].Place = local.PlaceIn(t.volumeDirectory(v.ID), cluster.ContentDisk)
			}
		}
		t.incoming[id] = instance
	}
	return nil
}

// fetchImages fetches the images that the instances need to start. An instance that has ended moves
// without its image, with a warning.
func (t *target) fetchImages(ctx context.Context) error {
	done := notice{Reached: fetched}
	for _, i := range t.set.Instances {
		if t.isLive(i.Start.Instance) {
			continue
		}
		err := cluster.Wrap(t.attempt.arrival.Fetch(ctx, i.Start.Instance), "%s cannot fetch the image of instance %s", t.host.Name(), i.Start.Name)
		switch {
		case err == nil:
			if err := t.checkImage(ctx, i.Start); err != nil {
				return err
			}
		case ctx.Err() != nil, i.Running && cluster.CauseOf(err) == cluster.CauseInterrupted:
			return err
		case cluster.CauseOf(err) == cluster.CauseArchitecture: // it could never start here
			return cluster.WithCause(fmt.Errorf("%w: %s", cluster.ErrConflict, err.Error()), cluster.CauseNoNode)
		case i.Running:
			return cluster.WithCause(err, cluster.CauseNoNode)
		default:
			done.Warnings = append(done.Warnings, err.Error())
		}
	}
	return t.control.Encode(done)
}

func (t *target) receiveDirectory(ctx context.Context, index int) error {
	conn, err := t.link.Stream(ctx, partStream(index))
	if err != nil {
		return err
	}
	room := func(bytes int64) error { return disk.CheckRoom(t.attempt.directory, bytes) }
	_, err = precopy.Receive(ctx, conn, t.places[index], precopy.Options{Room: room})
	return err
}

func (t *target) immigrate(ctx context.Context, index int) error {
	one := t.manifest.VMs[index]
	how := driver.Immigration{Streams: vmStreams(t.link, index), Blueprint: one.Blueprint, Instance: t.incoming[one.ID]}
	for n, p := range t.manifest.Parts {
		if p.VM == one.ID {
			how.Disks = append(how.Disks, driver.DiskCopy{Role: p.Role, Volume: p.Volume, To: t.places[n]})
		}
	}
	err := t.migrator().Immigrate(ctx, how)
	for _, copied := range how.Disks {
		if err == nil && copied.To != "" {
			err = statefile.SyncDirectory(filepath.Dir(copied.To))
		}
	}
	return err
}
