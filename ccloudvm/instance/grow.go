package instance

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// growLimit bounds the growing of a file system.
const growLimit = 10 * time.Minute

// grow enlarges the disk to the size in r, and the root file system too if the instance is running.
// It saves the new size at once, because nothing that fails afterwards takes it back.
func (m *Manager) grow(ctx context.Context, r *state.Record, monitor *qemu.Monitor) error {
	info, err := m.Disks().Inspect(r.Name)
	if err != nil {
		return err
	}
	// The disk may be larger than recorded, and block_resize would cut it.
	gib := max(r.Spec.VM.DiskGiB, info.GiB())
	if monitor == nil {
		err = m.Disks().Change(ctx, r, []string{"resize", "-q", "-f", "qcow2"}, fmt.Sprintf("%dG", gib))
	} else {
		err = monitor.Resize(ctx, disks.DiskNode, int64(gib)<<30)
	}
	if err != nil {
		return err
	}
	saved, err := m.Layout.Load(r.Name) // without the other changes to r
	if err != nil {
		return err
	}
	r.Spec.VM.DiskGiB, saved.Spec.VM.DiskGiB = gib, gib
	if err := m.Layout.Save(saved); err != nil || monitor == nil {
		return err
	}
	if err := m.growFileSystem(ctx, r); err != nil {
		return ccloudvm.GuestError(err, "the disk of %s now has %d GiB, but its file system did not grow (%v): fix that and repeat the command", r.Name, gib, err)
	}
	return nil
}

func (m *Manager) growFileSystem(ctx context.Context, r *state.Record) error {
	ctx, cancel := context.WithTimeout(ctx, growLimit)
	defer cancel()
	g, err := m.Enter(ctx, r.Name)
	if err != nil {
		return err
	}
	defer g.Close()
	run, _ := m.Layout.Run(r.Name)
	return guestos.GrowRoot(ctx, g, checkSpace(ctx, g, r, run) != nil)
}
