package instance

import (
	"bytes"
	"context"
	"errors"
	"os"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Start boots a stopped instance and returns when it accepts logins and its per_boot commands have
// ended. Overrides are kept for later starts; the disk's size cannot change.
func (m *Manager) Start(ctx context.Context, name string, o state.Overrides, report Report) (ccloudvm.Instance, error) {
	return m.start(ctx, name, o, m.checkValues, report)
}

// StartToFetch is Start for a command that only reads the guest's work, and so needs none of its
// keys. The next command that has them passes them on.
func (m *Manager) StartToFetch(ctx context.Context, name string, report Report) (ccloudvm.Instance, error) {
	return m.start(ctx, name, state.Overrides{}, func(*state.Record) error { return nil }, report)
}

func (m *Manager) start(ctx context.Context, name string, o state.Overrides, checkKeys func(*state.Record) error, report Report) (ccloudvm.Instance, error) {
	held, err := m.Layout.Hold(ctx, name, "start")
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	defer held.Release()
	r, err := m.Layout.Load(name)
	if err != nil {
		held.ReleaseAndRemove()
		return ccloudvm.Instance{}, err
	}
	if o.DiskGiB != 0 {
		return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: "start cannot change the size of the disk: use `ccloudvm edit --disk`"}
	}
	if running, err := m.clearAway(ctx, name); err != nil {
		return ccloudvm.Instance{}, err
	} else if running && r.Interrupted() {
		return ccloudvm.Instance{}, checkComplete(r)
	} else if running && o.Any() {
		return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " is already running: change it with `ccloudvm edit`"}
	} else if running {
		return m.resume(ctx, r)
	}
	if err := m.Disks().Migrate(ctx, r); err != nil {
		return ccloudvm.Instance{}, err
	}
	phase, perBoot := "boot", r.Spec.PerBoot
	_, suspended := m.Layout.Suspension(name)
	if suspended {
		if phase, perBoot = "resume", nil; o.Any() {
			return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " is suspended and cannot be changed: resume it first"}
		}
	} else {
		r.SharePorts = state.SharePorts
		if err := preserveHosts(m.Layout, r); err != nil {
			return ccloudvm.Instance{}, err
		}
	}
	m.reviseShares(ctx, r, suspended)
	if err := m.change(ctx, r, o); err != nil {
		return ccloudvm.Instance{}, err
	}
	if err := checkKeys(r); err != nil {
		return ccloudvm.Instance{}, err
	}
	report.say(PhaseBegins, "%s", phase)
	err = m.boot(ctx, r, report)
	if err == nil {
		err = m.runCommands(ctx, r, perBoot, report)
	}
	if err != nil {
		return ccloudvm.Instance{}, EndedBy(ctx, err, phase)
	}
	return m.Get(ctx, name)
}

// boot starts a guest that has been set up before and waits until it accepts logins.
func (m *Manager) boot(ctx context.Context, r *state.Record, report Report) error {
	_, suspended := m.Layout.Suspension(r.Name)
	run, err := m.launch(ctx, r.Name)
	if err != nil {
		return err
	}
	report.say(PhaseNote, "%s", run.Accelerator.Reason)
	return m.afterLaunch(ctx, r, run, suspended, report)
}

// FinishStart does what an interrupted or failed Start left undone in a running instance.
func (m *Manager) FinishStart(ctx context.Context, name string, report Report) error {
	held, r, err := m.Layout.Take(ctx, name, "start")
	if err != nil {
		return err
	}
	defer held.Release()
	if _, err := m.mend(ctx, r); err != nil {
		return err
	}
	run, _ := m.Layout.Run(name) // without run.json, the time limits for KVM apply
	report.say(PhaseBegins, "boot")
	if err := m.afterLaunch(ctx, r, run, true, report); err != nil {
		return EndedBy(ctx, err, "boot")
	}
	return m.runCommands(ctx, r, r.Spec.PerBoot, report)
}

// afterLaunch waits for a login, and gives the guest its networks, settings and mounts.
func (m *Manager) afterLaunch(ctx context.Context, r *state.Record, run state.Run, suspended bool, report Report) error {
	g, err := m.dial(ctx, r, Limit(ctx, run.LoginLimit()), report)
	if err != nil {
		return err
	}
	defer g.Close()
	if suspended {
		if err := g.SetClock(ctx); err != nil {
			report.say(Message, "warning: the guest's clock may be wrong: %v", err)
		}
	} else {
		checkRoot(ctx, g, r, run.Stretch(state.SSHLimit), report)
	}
	if err := m.ensureSpace(ctx, g, r, run); err != nil {
		report.say(Message, "warning: %v", err)
	}
	repairLink(ctx, g, r, run, report)
	if err := m.join(ctx, g, r); err != nil {
		return err
	}
	m.followHost(ctx, g, r, suspended, report)
	return m.share(ctx, g, r, report)
}

// clearAway ends a QEMU whose guest shut down or crashed without a supervisor. It returns whether
// the guest still runs.
func (m *Manager) clearAway(ctx context.Context, name string) (running bool, err error) {
	p, running := m.Layout.Process(name)
	if !running {
		return false, nil
	}
	if status, err := m.askStatus(ctx, name, state.CommandSocket); err != nil || status != qemu.Off && !status.Crashed() {
		return true, nil
	}
	if _, err := p.Stop(ctx, m.Layout.Socket(name, state.CommandSocket), qemu.Limits{Quit: state.QuitLimit}); err != nil {
		return true, ccloudvm.HostError("the guest shut down, but its QEMU does not exit", err)
	}
	return false, nil
}

// resume continues a paused instance, and gives a running one a new supervisor if it lost its own.
func (m *Manager) resume(ctx context.Context, r *state.Record) (ccloudvm.Instance, error) {
	mended, err := m.mend(ctx, r)
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	status, err := m.askStatus(ctx, r.Name, state.CommandSocket)
	supervised := state.Held(m.Layout.File(r.Name, state.SupervisorLockFile))
	switch {
	case err == nil && (status == qemu.Paused || status == qemu.IOError):
		// Memory from an interrupted suspend no longer matches the disk once the guest runs.
		if err := m.Layout.Forget(r.Name); err != nil {
			return ccloudvm.Instance{}, ccloudvm.HostError("cannot remove the saved memory", err)
		}
		if err := m.proceed(ctx, r.Name); err != nil {
			return ccloudvm.Instance{}, err
		}
	case !supervised:
		if err := m.checkValues(r); err != nil {
			return ccloudvm.Instance{}, err
		}
		if err := m.adopt(ctx, r.Name); err != nil {
			return ccloudvm.Instance{}, err
		}
	case !mended:
		return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: r.Name + " is already running"}
	}
	return m.Get(ctx, r.Name)
}

// replaceSupervisor gives a running instance a supervisor if it has lost its own, and the caller
// has its secrets. Commands work without one, so a failure is only a warning.
func (m *Manager) replaceSupervisor(ctx context.Context, r *state.Record) {
	if !state.Held(m.Layout.File(r.Name, state.SupervisorLockFile)) {
		if r.Complete && m.checkValues(r) == nil {
			m.tryAdopt(ctx, r.Name)
		}
	} else if run, _ := m.Layout.Run(r.Name); run.LacksSecrets && m.checkValues(r) == nil {
		if err := supervisor.SendSecrets(ctx, m.Layout, r, m.secretValues(r)); err != nil {
			m.Waiting.say(Message, "warning: %s still lacks its keys: %v; run `ccloudvm restart %[1]s`", r.Name, err)
		}
	}
}

// restoreNetwork replaces the lost supervisor of a sandbox, through which every login passes. The
// secrets that the caller lacks are left to a later [Manager.replaceSupervisor].
func (m *Manager) restoreNetwork(ctx context.Context, name string, run state.Run) {
	if !run.Netstack || state.Held(m.Layout.File(name, state.SupervisorLockFile)) {
		return
	}
	if _, running := m.Layout.Process(name); running {
		m.tryAdopt(ctx, name)
	}
}

func (m *Manager) tryAdopt(ctx context.Context, name string) {
	if err := m.adopt(ctx, name); err != nil && !state.Held(m.Layout.File(name, state.SupervisorLockFile)) {
		m.Waiting.say(Message, "warning: %v", err)
	}
}

// adopt starts a supervisor for a QEMU that lost its own.
func (m *Manager) adopt(ctx context.Context, name string) error {
	gone, err := m.supervise(ctx, name, "")
	if err != nil {
		return err
	}
	limit, cancel := context.WithTimeout(ctx, supervisor.LaunchLimit)
	defer cancel()
	for !state.Held(m.Layout.File(name, state.SupervisorLockFile)) {
		select {
		case err := <-gone:
			return ccloudvm.HostError("the supervisor of "+name+" exited immediately (see `ccloudvm logs --supervisor "+name+"`)", orUnknown(err))
		default:
		}
		if wait.Sleep(limit, briefly) != nil {
			return ccloudvm.TimeoutError("no supervisor took over %s within %v", name, supervisor.LaunchLimit)
		}
	}
	return nil
}

// proceed unpauses a guest.
func (m *Manager) proceed(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, state.QuitLimit)
	defer cancel()
	monitor, err := qemu.Dial(ctx, m.Layout.Socket(name, state.CommandSocket))
	if err == nil {
		defer monitor.Close()
		err = monitor.Continue(ctx)
	}
	if err != nil {
		return ccloudvm.HostError("cannot continue the guest", err)
	}
	return nil
}

// change applies the overrides given to start.
func (m *Manager) change(ctx context.Context, r *state.Record, o state.Overrides) error {
	if err := m.plan(ctx, r, o); err != nil {
		return err
	}
	if err := r.CheckProjectPaths(); err != nil {
		return err
	}
	if err := checkMounts(r.Spec.VM.Mounts); err != nil {
		return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Cause: err, Text: err.Error() + "; `ccloudvm unmount` removes the mount"}
	}
	if err := supervisor.CheckDrives(r.Spec.VM.Drives); err != nil {
		return err
	}
	if err := checkAddress(r.Address, append(serialPort(r.Spec.VM), r.Spec.VM.Ports...)); err != nil {
		return err
	}
	if err := m.writeAccess(r); err != nil {
		return err
	}
	return m.saveEdited(r, o)
}

// Stop presses the guest's power button, and ends it by force after limit. It returns which of the
// two worked. A suspended guest is resumed first, so that it shuts down cleanly. If ctx ends, the
// guest keeps its power.
func (m *Manager) Stop(ctx context.Context, name string, limit time.Duration) (qemu.How, error) {
	held, r, err := m.Layout.Take(ctx, name, "stop")
	if err != nil {
		return "", err
	}
	defer held.Release()
	_ = m.Disks().Migrate(ctx, r) // QEMU may hold the last copy of the image; start reports a failure
	defer m.Disks().FinishMigration(ctx, r)
	if _, suspended := m.Layout.Suspension(name); suspended {
		// An interrupted suspend leaves a paused QEMU behind.
		if _, err := m.halt(ctx, name, qemu.Limits{Quit: state.QuitLimit}); err != nil {
			return "", err
		}
		if _, err := m.launch(ctx, name); err != nil {
			return "", err
		}
	}
	return m.shutDown(ctx, name, limit)
}

// shutDown is Stop for an instance that is locked and not suspended.
func (m *Manager) shutDown(ctx context.Context, name string, limit time.Duration) (qemu.How, error) {
	if r, err := m.Layout.Load(name); err == nil {
		_, _ = m.mend(ctx, r) // a guest that stays paused loses its power
	}
	off := false
	if monitor, err := qemu.Dial(context.WithoutCancel(ctx), m.Layout.Socket(name, state.CommandSocket)); err == nil {
		off = m.awaitPowerOff(ctx, monitor, name, limit)
		monitor.Close()
	}
	if !off && ctx.Err() != nil {
		m.Waiting.say(Message, "%s may still be shutting down; `ccloudvm quit %[1]s` cuts its power", name)
		return "", context.Cause(ctx)
	}
	how, err := m.halt(context.WithoutCancel(ctx), name, qemu.Limits{Quit: state.QuitLimit})
	if off {
		how = qemu.PowerOff
	}
	return how, err
}

// stopProgressEvery is the interval of the messages about a slow shutdown.
const stopProgressEvery = 15 * time.Second

// awaitPowerOff presses the power button until the guest is off, and reports whether that happened
// within limit. It does not wait for a guest that is paused, has crashed or has halted.
func (m *Manager) awaitPowerOff(ctx context.Context, monitor *qemu.Monitor, name string, limit time.Duration) bool {
	began, next, report := time.Now(), stopProgressEvery, m.Waiting
	for waited := time.Duration(0); waited < limit; waited = time.Since(began) {
		switch status, err := monitor.Status(ctx); {
		case ctx.Err() != nil:
			return false
		case errors.Is(err, qemu.ErrUnresponsive): // the host's disk may be busy
		case status != qemu.Running:
			return status == qemu.Off
		case halted(m.Layout.ConsoleLog(name)):
			return true
		}
		if waited >= next {
			report.say(Message, "waiting for %s to shut down (%v of %v); to cut its power, press Ctrl-C and run `ccloudvm quit %[1]s`", name, next, limit)
			next += stopProgressEvery
		}
		if monitor.PowerOff(ctx, min(supervisor.PressEvery, limit-waited)) {
			return true
		}
	}
	report.say(Message, "warning: %s did not shut down within %v, so its power is cut", name, limit)
	return false
}

// halted reports whether a console log ends with Linux's last words after `halt`. Such a guest has
// shut down, but ignores the power button.
func halted(log string) bool {
	const words = "reboot: System halted"
	info, err := os.Stat(log)
	if err != nil {
		return false
	}
	end := state.Tail{Path: log, Offset: max(info.Size()-2*int64(len(words)), 0)}
	return bytes.HasSuffix(bytes.TrimSpace(bytes.Join(end.Lines(), nil)), []byte(words))
}

// StopLimit returns how long an instance's guest may take to shut down.
func (m *Manager) StopLimit(name string) time.Duration {
	run, _ := m.Layout.Run(name)
	return run.StopLimit()
}

// Quit ends QEMU at once, as if the power were cut. A suspended guest loses its saved memory.
func (m *Manager) Quit(ctx context.Context, name string) (qemu.How, error) {
	held, _, err := m.Layout.Take(ctx, name, "quit")
	if err != nil {
		return "", err
	}
	defer held.Release()
	how, err := m.halt(ctx, name, qemu.Limits{Quit: state.QuitLimit})
	if _, suspended := m.Layout.Suspension(name); err != nil || !suspended {
		return how, err
	}
	return "its saved memory was discarded", m.Layout.Forget(name)
}

// halt ends the machine and waits until its supervisor has noted that.
func (m *Manager) halt(ctx context.Context, name string, limits qemu.Limits) (qemu.How, error) {
	p, running := m.Layout.Process(name)
	if !running {
		return qemu.WasOff, nil
	}
	how, err := p.Stop(ctx, m.Layout.Socket(name, state.CommandSocket), limits)
	if err != nil {
		return how, ccloudvm.HostError(name+" cannot be stopped", err)
	}
	// The supervisor ends with QEMU. Bound the wait, because it may be stopped or stuck.
	limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), state.QuitLimit)
	defer cancel()
	for state.Held(m.Layout.File(name, state.SupervisorLockFile)) && wait.Sleep(limit, briefly) == nil {
	}
	return how, nil
}

// Delete ends the instance and removes everything it owns, whatever state it is in.
func (m *Manager) Delete(ctx context.Context, name string) error {
	if err := state.CheckName(name); err != nil {
		return err
	}
	held, err := m.Layout.Hold(ctx, name, "delete")
	if err != nil {
		return err
	}
	if _, err := os.Stat(m.Layout.Dir(name)); errors.Is(err, os.ErrNotExist) {
		held.ReleaseAndRemove()
		return m.Layout.NotFound(name)
	}
	ctx, cancel := context.WithTimeout(ctx, state.DestroyLimit)
	defer cancel()
	if err := m.destroy(ctx, name, held); err != nil {
		held.Release()
		return err
	}
	m.sweepForks(ctx)
	if err := m.Disks().SweepBases(ctx); err != nil {
		m.Log.Debug("unused base images were not removed", "err", err)
	}
	return nil
}

// destroy ends and removes an instance whose lock is held, and the lock with it.
func (m *Manager) destroy(ctx context.Context, name string, l *state.Lock) error {
	if _, err := m.halt(ctx, name, qemu.Limits{Quit: state.QuitLimit}); err != nil {
		return err
	}
	m.dismiss(ctx, name)
	if r, err := m.Layout.Load(name); err == nil && r.Copy != nil {
		r.Copy.Unregister(ctx, remoteURL(r))
	}
	m.abandonNetworks(name)
	m.Layout.RemoveSockets(name)
	if err := os.RemoveAll(m.Layout.Dir(name)); err != nil {
		return ccloudvm.HostError("cannot remove the instance's directory", err)
	}
	l.ReleaseAndRemove()
	return nil
}
