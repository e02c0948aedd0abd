package qemu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

// mirrorPrefix, followed by a disk's name, names a mirror's job, its target node and its file.
const mirrorPrefix = "to-"

// QEMU's memory use for a mirror is about the sum of these.
const (
	mirrorBuffer = 16 << 20
	mirrorCache  = 2 << 20
)

// Mirror is the state of a job that copies a disk while the guest writes to it.
type Mirror struct {
	Disk        string
	Done, Total int64 // bytes; Total grows with the guest's writes
	Ready       bool  // it has caught up once
	Ended       bool
	Err         error // why it failed; unset after [Monitor.FinishMirror]
}

// Started reports whether the mirror has finished its initial scan of the disk.
func (m Mirror) Started() bool { return m.Total > 0 || m.Ready || m.Ended }

// MirrorStartsPaused reports whether the guest must be paused from [Monitor.StartMirror] until
// [Mirror.Started]. Some releases of QEMU 8 to 10 lose writes in that window, and backports may do
// so in blocking mode ("mirror: Fix missed dirty bitmap writes during startup").
func (m *Monitor) MirrorStartsPaused(blocking bool) bool {
	major := m.Version.QEMU.Major
	return major < 11 && (major >= 8 || blocking)
}

// StartMirror starts copying a disk, including its backing files, to an empty qcow2 image of the
// same size. The caller opens the image read-write, and later syncs and closes it. An I/O error on
// the target fails only the mirror. If blocking is set, guest writes wait for the target, so the
// mirror always converges. Always call [Monitor.DropMirrors] afterwards, even after an error.
func (m *Monitor) StartMirror(ctx context.Context, disk string, target *os.File, blocking bool) error {
	id := mirrorPrefix + disk
	var added struct {
		Set int `json:"fdset-id"`
	}
	if err := m.executeWith(ctx, target, "add-fd", map[string]any{"opaque": id}, &added); err != nil {
		return err
	}
	node := Disk{Path: FD(added.Set), Flat: true, Volatile: true}.node(id)
	node["detect-zeroes"], node["l2-cache-size"] = "unmap", mirrorCache
	if err := m.Execute(ctx, "blockdev-add", node, nil); err != nil {
		return err
	}
	return m.RunMirror(ctx, disk, blocking)
}

// RunMirror is [Monitor.StartMirror] for the target of [Monitor.ConnectMirror].
func (m *Monitor) RunMirror(ctx context.Context, disk string, blocking bool) error {
	source, err := m.written(ctx, disk)
	if err != nil {
		return err
	}
	id := mirrorPrefix + disk
	job := map[string]any{"job-id": id, "device": source, "target": id, "sync": "full", "buf-size": mirrorBuffer, "auto-dismiss": false}
	if blocking {
		// After an error, the job must not end by itself while the guest writes; see DropMirrors.
		job["copy-mode"], job["on-source-error"], job["on-target-error"] = "write-blocking", "stop", "stop"
	}
	return m.Execute(ctx, "blockdev-mirror", job, nil)
}

// Mirrors lists the machine's mirrors, including finished ones.
func (m *Monitor) Mirrors(ctx context.Context) ([]Mirror, error) {
	var jobs []struct {
		Status, Error string
		ID            string `json:"device"`
		IO            string `json:"io-status"`
		Done          int64  `json:"offset"`
		Total         int64  `json:"len"`
	}
	if err := m.Execute(ctx, "query-block-jobs", nil, &jobs); err != nil {
		return nil, err
	}
	var mirrors []Mirror
	for _, job := range jobs {
		disk, ours := strings.CutPrefix(job.ID, mirrorPrefix)
		if !ours {
			continue
		}
		mirror := Mirror{Disk: disk, Done: job.Done, Total: job.Total, Ready: job.Status == "ready", Ended: job.Status == "concluded"}
		switch {
		case job.IO == "nospace", job.Error == "No space left on device": // only the strerror(3) text
			mirror.Err = syscall.ENOSPC
		case job.Error != "":
			mirror.Err = errors.New(job.Error)
		case job.IO == "failed":
			mirror.Err = syscall.EIO
		}
		mirrors = append(mirrors, mirror)
	}
	return mirrors, nil
}

// FinishMirror tells a ready mirror to copy the remaining data and finish. The guest does not
// switch to the target.
func (m *Monitor) FinishMirror(ctx context.Context, disk string) error {
	return m.Execute(ctx, "block-job-cancel", map[string]any{"device": mirrorPrefix + disk}, nil)
}

// AwaitMirrors passes the machine's mirrors to done until it returns true or an error. It consumes
// the monitor's events.
func (m *Monitor) AwaitMirrors(ctx context.Context, done func([]Mirror) (bool, error)) error {
	look := time.NewTicker(lookEvery / 5)
	defer look.Stop()
	for {
		mirrors, err := m.Mirrors(ctx)
		if err != nil {
			return err
		}
		if over, err := done(mirrors); over || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-m.Events():
		case <-look.C:
		}
	}
}

// DropMirrors cancels all mirrors, whoever started them, and removes their jobs, block nodes and
// files. Older QEMU versions close the files only while the guest runs.
//
// Pause the guest first if a blocking mirror has not ended. Otherwise QEMU may crash, because it
// frees a bitmap that the guest's unfinished writes still use.
func (m *Monitor) DropMirrors(ctx context.Context) error {
	err := m.AwaitMirrors(ctx, func(mirrors []Mirror) (bool, error) {
		for _, mirror := range mirrors {
			command := "job-cancel"
			if mirror.Ended {
				command = "job-dismiss"
			}
			// A job that is already finishing cannot be cancelled.
			err := m.Execute(ctx, command, map[string]any{"id": mirrorPrefix + mirror.Disk}, nil)
			if err != nil && (mirror.Ended || !errors.As(err, new(*CommandError))) {
				return false, err
			}
		}
		return !slices.ContainsFunc(mirrors, func(mirror Mirror) bool { return !mirror.Ended }), nil
	})
	if err != nil {
		return fmt.Errorf("cancel the mirrors: %w", err)
	}
	disks, err := m.Nodes(ctx)
	if err != nil {
		return err
	}
	for _, disk := range disks {
		if strings.HasPrefix(disk, mirrorPrefix) {
			if err := m.dropNode(ctx, disk); err != nil {
				return err
			}
		}
	}
	return m.closeSets(ctx, func(_ int, opaque string) bool { return strings.HasPrefix(opaque, mirrorPrefix) })
}

// Nodes lists the names of the block layer's nodes. A disk without an ID is called disk0, disk1 and
// so on.
func (m *Monitor) Nodes(ctx context.Context) ([]string, error) {
	var nodes []struct {
		Name string `json:"node-name"`
	}
	err := m.Execute(ctx, "query-named-block-nodes", map[string]any{"flat": true}, &nodes)
	var names []string
	for _, node := range nodes {
		names = append(names, node.Name)
	}
	return names, err
}
