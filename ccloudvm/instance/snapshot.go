package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Snapshot is an internal qcow2 snapshot of an instance's disk.
type Snapshot struct {
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
}

// Snapshots lists the snapshots of an instance, oldest first.
func (m *Manager) Snapshots(ctx context.Context, name string) ([]Snapshot, error) {
	if _, err := m.Layout.Load(name); err != nil {
		return nil, err
	}
	info, err := m.Disks().Inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	list := []Snapshot{}
	for _, s := range info.Snapshots {
		if s.Name != scratchSnapshot {
			list = append(list, Snapshot{s.Name, time.Unix(s.Seconds, 0)})
		}
	}
	return list, nil
}

// TakeSnapshot creates a snapshot and returns its name, which is generated if snapshot is empty. A
// snapshot of a running instance is crash-consistent.
func (m *Manager) TakeSnapshot(ctx context.Context, name, snapshot string) (string, error) {
	err := m.onDisk(ctx, name, "snapshot create", func(r *state.Record, monitor *qemu.Monitor) (err error) {
		snapshot, err = m.takeSnapshot(ctx, r, monitor, snapshot, "snapshot")
		return err
	})
	return snapshot, err
}

// takeSnapshot is TakeSnapshot for a locked instance. A generated name begins with prefix.
func (m *Manager) takeSnapshot(ctx context.Context, r *state.Record, monitor *qemu.Monitor, snapshot, prefix string) (string, error) {
	list, err := m.Snapshots(ctx, r.Name)
	if err != nil {
		return "", err
	}
	taken := func(s string) bool {
		return slices.ContainsFunc(list, func(other Snapshot) bool { return other.Name == s })
	}
	if snapshot == "" {
		for n := 1; snapshot == "" || taken(snapshot); n++ {
			snapshot = prefix + strconv.Itoa(n)
		}
	}
	if taken(snapshot) {
		return "", &ccloudvm.Error{Class: ccloudvm.ErrExists, Text: fmt.Sprintf("%s already has a snapshot named %s", r.Name, snapshot)}
	}
	if err := state.CheckName(snapshot); err != nil {
		return "", &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("invalid snapshot name %q: use up to 63 letters, digits and dashes", snapshot)}
	}
	// Saved first: settings without a snapshot do no harm.
	if r.Snapshots == nil {
		r.Snapshots = map[string]state.SnapshotSettings{}
	}
	r.Snapshots[snapshot] = state.SnapshotSettings{CPUs: r.Spec.VM.CPUs, MemMiB: r.Spec.VM.MemMiB, Due: r.Due}
	if err := m.Layout.Save(r); err != nil {
		return "", err
	}
	if monitor == nil {
		return snapshot, m.Disks().Change(ctx, r, []string{"snapshot", "-c", snapshot})
	}
	if err := m.flush(ctx, r); err != nil {
		return "", err
	}
	return snapshot, monitor.SnapshotDisk(ctx, disks.DiskNode, snapshot)
}

// flush makes the guest write its page cache to the disk.
func (m *Manager) flush(ctx context.Context, r *state.Record) error {
	g, err := m.reach(ctx, r, state.DestroyLimit, nil)
	if err != nil {
		return err
	}
	defer g.Close()
	ctx, cancel := context.WithTimeout(ctx, state.StateLimit(r.Spec.VM.MemMiB))
	defer cancel()
	return g.Run(ctx, guest.Command{Argv: []string{"sync"}})
}

// RestoreSnapshot returns a stopped instance to a snapshot: the disk's content and size, the CPUs
// and the memory size. The disk's current content is lost, except that an instance with a copy of
// a checkout gets a snapshot of it first: the guest may have work that the host lacks.
func (m *Manager) RestoreSnapshot(ctx context.Context, name, snapshot string) error {
	return m.onDisk(ctx, name, "snapshot restore", func(r *state.Record, monitor *qemu.Monitor) error {
		id, err := m.snapshotID(ctx, name, snapshot)
		if err != nil {
			return err
		}
		if _, suspended := m.Layout.Suspension(name); suspended || monitor != nil {
			state := ccloudvm.StateRunning
			if suspended {
				state = ccloudvm.StateSuspended
			}
			return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is %s: stop it with `ccloudvm stop %[1]s`, then restore the snapshot", name, state)}
		}
		if r.Copy != nil {
			if err := m.keepDisplaced(ctx, r); err != nil {
				return err
			}
		}
		// -a looks for an ID first and then for a name, and a name may be another snapshot's ID.
		if err := m.Disks().Change(ctx, r, []string{"snapshot", "-a", id}); err != nil {
			return err
		}
		info, err := m.Disks().Inspect(context.WithoutCancel(ctx), name)
		if err != nil {
			return err
		}
		r.Spec.VM.DiskGiB = info.GiB()
		if then, ok := r.Snapshots[snapshot]; ok { // earlier releases saved none
			r.Spec.VM.CPUs, r.Spec.VM.MemMiB, r.Due = then.CPUs, then.MemMiB, then.Due
			then.Displaced = false
			r.Snapshots[snapshot] = then
		}
		return m.Layout.Save(r)
	})
}

// keepDisplaced takes a snapshot of the disk that a restore is about to replace.
func (m *Manager) keepDisplaced(ctx context.Context, r *state.Record) error {
	kept, err := m.takeSnapshot(ctx, r, nil, "", "before-restore")
	if err != nil {
		return err
	}
	settings := r.Snapshots[kept]
	settings.Displaced = true
	r.Snapshots[kept] = settings
	m.Waiting.say(Message, "%s may have work that you have not fetched, so its disk is kept as the snapshot %s: %s", r.Name, kept, displacedRemedy(r.Name, kept))
	return m.Layout.Save(r)
}

// checkDisplaced returns an error if the instance has a snapshot that is marked Displaced.
func (m *Manager) checkDisplaced(ctx context.Context, r *state.Record) error {
	for _, snapshot := range slices.Sorted(maps.Keys(r.Snapshots)) {
		if !r.Snapshots[snapshot].Displaced {
			continue
		}
		if _, err := m.snapshotID(ctx, r.Name, snapshot); !errors.Is(err, ccloudvm.ErrNotFound) {
			return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("the snapshot %s of %s may have work that you have not fetched: %s", snapshot, r.Name, displacedRemedy(r.Name, snapshot))}
		}
	}
	return nil
}

func displacedRemedy(name, snapshot string) string {
	return fmt.Sprintf("get it back with `ccloudvm snapshot restore %s %s`, or discard it with `ccloudvm snapshot delete %[1]s %[2]s`", name, snapshot)
}

// DeleteSnapshot deletes a snapshot without changing the disk's current content.
func (m *Manager) DeleteSnapshot(ctx context.Context, name, snapshot string) error {
	return m.onDisk(ctx, name, "snapshot delete", func(r *state.Record, monitor *qemu.Monitor) error {
		_, err := m.snapshotID(ctx, name, snapshot)
		if err != nil {
			return err
		}
		if monitor != nil {
			err = monitor.DropSnapshot(ctx, disks.DiskNode, snapshot)
		} else { // unlike -a, -d takes only names
			err = m.Disks().Change(ctx, r, []string{"snapshot", "-d", snapshot})
		}
		if err != nil {
			return err
		}
		delete(r.Snapshots, snapshot)
		return m.Layout.Save(r)
	})
}

// snapshotID returns QEMU's ID of the named snapshot.
func (m *Manager) snapshotID(ctx context.Context, name, snapshot string) (string, error) {
	info, err := m.Disks().Inspect(ctx, name)
	if err != nil {
		return "", err
	}
	var names []string
	for _, s := range info.Snapshots {
		if s.Name == snapshot {
			return s.ID, nil
		}
		names = append(names, s.Name)
	}
	text := fmt.Sprintf("%s has no snapshot %q", name, snapshot)
	if near := yamlfile.Nearest(snapshot, names); len(near) > 0 {
		text += ": did you mean " + near[0] + "?"
	}
	return "", &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: text}
}

// onDisk calls work with the instance locked. monitor is nil if the instance is not running.
func (m *Manager) onDisk(ctx context.Context, name, verb string, work func(r *state.Record, monitor *qemu.Monitor) error) error {
	held, r, err := m.Layout.Take(ctx, name, verb)
	if err != nil {
		return err
	}
	defer held.Release()
	running, err := m.clearAway(ctx, name)
	if err != nil {
		return err
	}
	var monitor *qemu.Monitor
	if running {
		if _, err := m.mend(ctx, r); err != nil {
			return err
		}
		if monitor, err = qemu.Dial(ctx, m.Layout.Socket(name, state.CommandSocket)); err != nil {
			return ccloudvm.HostError("QEMU is not responding", err)
		}
		defer monitor.Close()
	}
	err = work(r, monitor)
	var known *ccloudvm.Error
	if err != nil && !errors.As(err, &known) && !errors.Is(err, ccloudvm.ErrInvalid) && ctx.Err() == nil {
		return ccloudvm.HostError("cannot change "+name, err)
	}
	return err
}
