package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// suspension describes the machine that a suspended guest's memory belongs to. Its file is written
// after the memory, and removed before the guest runs again and changes the disk.
type suspension struct {
	Machine     string           `json:"machine"` // the exact type
	Accelerator qemu.Accelerator `json:"accelerator"`
	Features    []string         `json:"features,omitempty"` // see hostFeatures
	// as the machine was started, without later edits
	VM     ccloudvm.VM      `json:"vm"`
	Shares []ccloudvm.Share `json:"shares"`
	At     time.Time        `json:"at"`
	// the memory is, or once was, that of another instance (qemu.Machine.FormerNetwork)
	Woken     bool `json:"woken,omitempty"`
	VGA       bool `json:"vga,omitempty"`        // as in Run
	FreePages bool `json:"free_pages,omitempty"` // as in Run
}

func (l Layout) suspension(name string) (s suspension, suspended bool) {
	err := readJSON(l.file(name, suspendedFile), &s)
	return s, err == nil
}

// forget removes a suspended guest's memory.
func (l Layout) forget(name string) error {
	for _, file := range []string{suspendedFile, memoryFile} {
		if err := os.Remove(l.file(name, file)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// stateLimit is how long a guest's memory may take to save or load, at 20 MiB/s.
func stateLimit(mib int) time.Duration { return time.Minute + time.Duration(mib)*50*time.Millisecond }

// flushLimit bounds the sync before a guest is suspended.
const flushLimit = 10 * time.Second

// Suspend writes a running guest's memory to the disk and ends its QEMU. Start resumes it.
func (m *Manager) Suspend(ctx context.Context, name string) error {
	held, r, err := m.take(ctx, name, "suspend")
	if err != nil {
		return err
	}
	defer held.release()
	if _, suspended := m.Layout.suspension(name); suspended {
		return nil
	}
	started := m.Layout.asStarted(r)
	status, err := m.askStatus(ctx, name, commandSocket)
	if !r.Complete || err != nil || status != qemu.Running && status != qemu.Paused {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " is not running, so there is nothing to suspend", Cause: err}
	}
	if run, _ := m.Layout.run(name); started.usesVirtiofs() && !run.PlugsVirtiofs {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s cannot be suspended, because an older ccloudvm started it with a virtiofs mount: run `ccloudvm restart %[1]s` first", name)}
	}
	if free, err := freeMiB(m.Layout.Dir(name)); err == nil && free < started.Spec.VM.MemMiB {
		return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf("the memory of %s may need %d MiB of disk space, but only %d MiB are free: free some space", name, started.Spec.VM.MemMiB, free)}
	}
	if err := m.checkProjectIdle(ctx, r); err != nil {
		return err
	}
	if err := m.unshare(ctx, r); err != nil {
		return err
	}
	if status == qemu.Running {
		// For snapshots of the suspended instance, and in case its memory is discarded. The memory
		// holds the same data, so a guest that does not answer is suspended all the same.
		limited, cancel := context.WithTimeout(ctx, flushLimit)
		_ = m.flush(limited, r)
		cancel()
	}
	if err := m.saveMemory(ctx, started); err != nil {
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), destroyLimit)
		defer cancel()
		return errors.Join(hostError(name+" cannot be suspended and is still running", err), m.goOn(undo, r))
	}
	_, err = m.halt(context.WithoutCancel(ctx), name, qemu.Limits{Quit: quitLimit})
	return err
}

// saveMemory pauses the guest and saves its memory.
func (m *Manager) saveMemory(ctx context.Context, r *Record) error {
	ctx, cancel := context.WithTimeout(ctx, stateLimit(r.Spec.VM.MemMiB))
	defer cancel()
	monitor, err := qemu.Dial(ctx, m.socket(r.Name, commandSocket))
	if err != nil {
		return err
	}
	defer monitor.Close()
	if err := unplug(ctx, monitor); err != nil {
		return err
	}
	s := suspension{VM: r.Spec.VM, Shares: r.Shares, At: time.Now()}
	if s.Machine, err = monitor.MachineType(ctx); err != nil {
		return err
	}
	run, err := m.Layout.run(r.Name)
	if err != nil {
		return err
	}
	s.Accelerator, s.Woken, s.VGA, s.FreePages = run.Accelerator, run.Woken, run.VGA, run.FreePages
	if s.Features, err = hostFeatures(ctx, monitor, run.Accelerator); err != nil {
		return err
	}
	file, err := os.OpenFile(m.Layout.file(r.Name, memoryFile), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(m.Layout.saveState(ctx, monitor, r, file), file.Sync(), file.Close()); err != nil {
		return err
	}
	return writeJSON(m.Layout.file(r.Name, suspendedFile), s)
}

// hostFeatures returns the features of the host's processor that a guest may be using. An emulated
// guest uses none.
func hostFeatures(ctx context.Context, monitor *qemu.Monitor, a qemu.Accelerator) ([]string, error) {
	if a.Kind != qemu.KVM {
		return nil, nil
	}
	return monitor.HostFeatures(ctx)
}

// checkProcessor refuses the saved memory of a suspension or a layer if the host has lost one of
// its hostFeatures. QEMU would load it, and the guest would crash when it next used the feature.
func checkProcessor(ctx context.Context, monitor *qemu.Monitor, had []string) error {
	if len(had) == 0 {
		return nil
	}
	lost, err := monitor.LostFeatures(ctx, had)
	if err == nil && len(lost) > 0 {
		err = fmt.Errorf("the host's processor, microcode or kernel has changed, and no longer provides %s", strings.Join(lost, ", "))
	}
	return err
}

// unplug removes the devices that a resumed machine does not start with.
func unplug(ctx context.Context, monitor *qemu.Monitor) error {
	return errors.Join(monitor.RemoveShares(ctx, nil, destroyLimit), monitor.RemoveChannels(ctx, true))
}

// saveState writes the RAM and the devices of the machine that was started from r.
func (l Layout) saveState(ctx context.Context, monitor *qemu.Monitor, r *Record, file *os.File) error {
	if !r.usesVirtiofs() {
		return monitor.Save(ctx, file)
	}
	ram, err := l.openRAM(r.Name)
	if err != nil {
		return err
	}
	defer ram.Close()
	return monitor.SaveShared(ctx, file, ram)
}

// restoreState loads what saveState wrote.
func (l Layout) restoreState(ctx context.Context, monitor *qemu.Monitor, r *Record, file *os.File) error {
	if !r.usesVirtiofs() {
		return monitor.Restore(ctx, file)
	}
	ram, err := l.openRAM(r.Name)
	if err != nil {
		return err
	}
	defer ram.Close()
	return monitor.RestoreShared(ctx, file, ram)
}

// goOn undoes a failed suspend.
func (m *Manager) goOn(ctx context.Context, r *Record) error {
	if err := errors.Join(m.Layout.forget(r.Name), m.proceed(ctx, r.Name)); err != nil {
		return err
	}
	client, err := m.dial(ctx, r, destroyLimit)
	if err != nil {
		return err
	}
	defer client.Close()
	return m.share(ctx, client, r, nil)
}

// restore loads the saved memory into a waiting QEMU and resumes the guest.
func (s *supervisor) restore(ctx context.Context, saved suspension) error {
	name := s.record.Name
	ctx, cancel := context.WithTimeout(ctx, stateLimit(s.record.Spec.VM.MemMiB))
	defer cancel()
	file, err := os.Open(s.layout.file(name, memoryFile))
	if err != nil {
		return err
	}
	defer file.Close()
	monitor, err := qemu.Dial(ctx, s.sockets+"/"+superviseSocket)
	if err != nil {
		return err
	}
	defer monitor.Close()
	if err := checkProcessor(ctx, monitor, saved.Features); err != nil {
		return err
	}
	if err := s.layout.restoreState(ctx, monitor, s.record, file); err != nil {
		if words := qemu.Stderr(s.layout.Dir(name)); words != "" {
			err = errors.New(words)
		}
		return err
	}
	if err := s.layout.forget(name); err != nil {
		return err
	}
	return monitor.Continue(ctx)
}
