package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// flushLimit bounds the sync before a guest is suspended.
const flushLimit = 10 * time.Second

// Suspend writes a running guest's memory to the disk and ends its QEMU. Start resumes it.
func (m *Manager) Suspend(ctx context.Context, name string) error {
	held, r, err := m.Layout.Take(ctx, name, "suspend")
	if err != nil {
		return err
	}
	defer held.Release()
	if _, suspended := m.Layout.Suspension(name); suspended {
		return nil
	}
	if _, err := m.mend(ctx, r); err != nil {
		return err
	}
	started := m.Layout.AsStarted(r)
	status, err := m.askStatus(ctx, name, state.CommandSocket)
	if !r.Complete || err != nil || status != qemu.Running && status != qemu.Paused {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " is not running, so there is nothing to suspend", Cause: err}
	}
	if run, _ := m.Layout.Run(name); started.UsesVirtiofs() && !run.PlugsVirtiofs {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s cannot be suspended, because an older ccloudvm started it with a virtiofs mount: run `ccloudvm restart %[1]s` first", name)}
	}
	if free, err := state.FreeMiB(m.Layout.Dir(name)); err == nil && free < started.Spec.VM.MemMiB {
		return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf("the memory of %s may need %d MiB of disk space, but only %d MiB are free: free some space", name, started.Spec.VM.MemMiB, free)}
	}
	if r.Project != nil {
		if err := m.checkIdle(ctx, r, "suspended"); err != nil {
			return otherwise(err, "shut the VM down with `ccloudvm stop "+name+"`")
		}
	}
	if err := m.unshare(ctx, r, "suspended"); err != nil {
		return err
	}
	if status == qemu.Running {
		// For snapshots of the suspended instance, and in case its memory is discarded. The memory
		// holds the same data, so a guest that does not answer is suspended all the same.
		limited, cancel := context.WithTimeout(ctx, flushLimit)
		_ = m.flush(limited, r)
		cancel()
	}
	if err := m.saveMemory(ctx, r); err != nil {
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), state.DestroyLimit)
		defer cancel()
		return errors.Join(ccloudvm.HostError(name+" cannot be suspended and is still running", err), m.goOn(undo, r))
	}
	_, err = m.halt(context.WithoutCancel(ctx), name, qemu.Limits{Quit: state.QuitLimit})
	return err
}

// saveMemory pauses the guest and saves its memory.
func (m *Manager) saveMemory(ctx context.Context, r *state.Record) error {
	monitor, err := qemu.Dial(ctx, m.Layout.Socket(r.Name, state.CommandSocket))
	if err != nil {
		return err
	}
	defer monitor.Close()
	if err := unplug(ctx, monitor); err != nil {
		return err
	}
	d := &Draft{Record: r, m: m}
	s, err := d.saveRAM(ctx, monitor, m.Layout.Dir(r.Name))
	if err == nil {
		err = syncFile(d.file(state.MemoryFile))
	}
	if err != nil {
		return err
	}
	return state.WriteJSON(d.file(state.SuspendedFile), s)
}

// goOn undoes a failed suspend.
func (m *Manager) goOn(ctx context.Context, r *state.Record) error {
	if err := errors.Join(m.Layout.Forget(r.Name), m.proceed(ctx, r.Name)); err != nil {
		return err
	}
	g, err := m.reach(ctx, r, state.DestroyLimit, nil)
	if err != nil {
		return err
	}
	defer g.Close()
	return m.share(ctx, g, r, nil)
}
