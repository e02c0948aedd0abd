package instance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Snapshot is what an instance's disk held at a time. It lies in the disk's own file and takes the
// space of what changes afterwards.
type Snapshot struct {
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
}

// Snapshots are those of an instance, the oldest first.
func (m *Manager) Snapshots(ctx context.Context, name string) ([]Snapshot, error) {
	if _, err := m.load(name); err != nil {
		return nil, err
	}
	// -U: while QEMU has the disk, too
	out, err := qemuImg(ctx, "info", "-U", "--output=json", "-f", "qcow2", "--", m.Layout.file(name, diskFile))
	if err != nil {
		return nil, hostError("cannot read the disk of "+name, err)
	}
	var info struct {
		Snapshots []struct {
			Name    string
			Seconds int64 `json:"date-sec"`
		}
	}
	if err := json.Unmarshal(out, &info); err != nil {
		return nil, err
	}
	list := []Snapshot{}
	for _, s := range info.Snapshots {
		list = append(list, Snapshot{s.Name, time.Unix(s.Seconds, 0)})
	}
	return list, nil
}

// TakeSnapshot keeps what the disk holds now, under a name, or one that is made up. The instance
// may run: then what its programs have not written yet is missing, as after a power failure.
func (m *Manager) TakeSnapshot(ctx context.Context, name, snapshot string) (string, error) {
	err := m.onDisk(ctx, name, "snapshot create", func(r *Record, monitor *qemu.Monitor) error {
		list, err := m.Snapshots(ctx, name)
		if err != nil {
			return err
		}
		taken := func(s string) bool {
			return slices.ContainsFunc(list, func(other Snapshot) bool { return other.Name == s })
		}
		if snapshot == "" {
			for n := 1; snapshot == "" || taken(snapshot); n++ {
				snapshot = "snapshot" + strconv.Itoa(n)
			}
		}
		if taken(snapshot) {
			return &ccloudvm.Error{Class: ccloudvm.ErrExists, Text: fmt.Sprintf("%s has a snapshot %s already", name, snapshot)}
		}
		if err := CheckName(snapshot); err != nil {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("%q cannot be a snapshot's name: use up to 63 letters, digits and dashes", snapshot)}
		}
		if monitor == nil {
			_, err := qemuImg(ctx, "snapshot", "-c", snapshot, m.Layout.file(name, diskFile))
			return err
		}
		if err := m.flush(ctx, r); err != nil {
			return err
		}
		return monitor.SnapshotDisk(ctx, diskNode, snapshot)
	})
	return snapshot, err
}

// flush has the guest write down what it keeps in memory for its disk.
func (m *Manager) flush(ctx context.Context, r *Record) error {
	client, err := m.dial(ctx, r, destroyLimit)
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Run(ctx, guest.Command{Argv: []string{"sync"}})
}

// RestoreSnapshot gives the disk of a stopped instance what it held then. What it holds now is
// lost.
func (m *Manager) RestoreSnapshot(ctx context.Context, name, snapshot string) error {
	return m.onDisk(ctx, name, "snapshot restore", func(_ *Record, monitor *qemu.Monitor) error {
		if _, suspended := m.Layout.suspension(name); suspended {
			return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is suspended, and its memory belongs to the disk as it is: `ccloudvm quit %[1]s` drops the memory", name)}
		}
		if monitor != nil {
			return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s runs on the disk as it is: stop it with `ccloudvm stop %[1]s`, then restore the snapshot", name)}
		}
		if err := m.hasSnapshot(ctx, name, snapshot); err != nil {
			return err
		}
		_, err := qemuImg(ctx, "snapshot", "-a", snapshot, m.Layout.file(name, diskFile))
		return err
	})
}

// DeleteSnapshot removes a snapshot. The disk stays as it is.
func (m *Manager) DeleteSnapshot(ctx context.Context, name, snapshot string) error {
	return m.onDisk(ctx, name, "snapshot delete", func(_ *Record, monitor *qemu.Monitor) error {
		if err := m.hasSnapshot(ctx, name, snapshot); err != nil {
			return err
		}
		if monitor != nil {
			return monitor.DropSnapshot(ctx, diskNode, snapshot)
		}
		_, err := qemuImg(ctx, "snapshot", "-d", snapshot, m.Layout.file(name, diskFile))
		return err
	})
}

func (m *Manager) hasSnapshot(ctx context.Context, name, snapshot string) error {
	list, err := m.Snapshots(ctx, name)
	if err != nil {
		return err
	}
	var names []string
	for _, s := range list {
		names = append(names, s.Name)
	}
	if slices.Contains(names, snapshot) {
		return nil
	}
	text := fmt.Sprintf("%s has no snapshot %q", name, snapshot)
	if near := yamlfile.Nearest(snapshot, names); len(near) > 0 {
		text += ": did you mean " + near[0] + "?"
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: text}
}

// onDisk works on the disk of an instance: by its QEMU's monitor, or by itself where there is none.
func (m *Manager) onDisk(ctx context.Context, name, verb string, work func(r *Record, monitor *qemu.Monitor) error) error {
	held, r, err := m.take(ctx, name, verb)
	if err != nil {
		return err
	}
	defer held.release()
	running, err := m.clearAway(ctx, name)
	if err != nil {
		return err
	}
	var monitor *qemu.Monitor
	if running {
		if monitor, err = qemu.Dial(ctx, m.socket(name, commandSocket)); err != nil {
			return hostError("QEMU does not answer", err)
		}
		defer monitor.Close()
	}
	err = work(r, monitor)
	var known *ccloudvm.Error
	if err != nil && !errors.As(err, &known) && !errors.Is(err, ccloudvm.ErrInvalid) && ctx.Err() == nil {
		return hostError("the disk of "+name, err)
	}
	return err
}
