package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// answerLimit bounds a question to QEMU. All instances are asked at once, so a stuck one delays a
// listing only once.
const answerLimit = 500 * time.Millisecond

// List describes all instances, by name. One that cannot be described is listed as failed.
func (m *Manager) List(ctx context.Context) ([]ccloudvm.Instance, error) {
	names, err := m.Layout.Names()
	if err != nil {
		return nil, err
	}
	list := make([]ccloudvm.Instance, len(names))
	var group sync.WaitGroup
	for i, name := range names {
		group.Go(func() {
			r, err := m.Layout.Load(name)
			if m.inPassing(name, err) {
				return
			}
			if err != nil {
				list[i] = ccloudvm.Instance{Name: name, State: ccloudvm.StateFailed, Reason: err.Error(), Directory: m.Layout.Dir(name)}
				return
			}
			list[i] = m.describe(ctx, r, state.Held(m.Layout.File(name, state.RunsLockFile)))
		})
	}
	group.Wait()
	return slices.DeleteFunc(list, func(i ccloudvm.Instance) bool { return i.Name == "" }), nil
}

// inPassing says whether a record could not be loaded only because a command is about to write it,
// or has just deleted the instance.
func (m *Manager) inPassing(name string, err error) bool {
	if !errors.Is(err, fs.ErrNotExist) {
		return errors.Is(err, ccloudvm.ErrNotFound)
	}
	if state.Held(m.Layout.Dir(name) + state.LockSuffix) {
		return true
	}
	_, err = os.Stat(m.Layout.Dir(name))
	return err != nil
}

// Get describes one instance.
func (m *Manager) Get(ctx context.Context, name string) (ccloudvm.Instance, error) {
	r, err := m.Layout.Load(name)
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	return m.describe(ctx, r, false), nil
}

// describe asks QEMU for the state, unless its supervisor vouches for it.
func (m *Manager) describe(ctx context.Context, r *state.Record, vouched bool) ccloudvm.Instance {
	vm := r.Spec.VM
	i := ccloudvm.Instance{
		Name: r.Name, Workload: r.Workload, Image: r.Spec.BaseImageName, Address: r.Address, SSHPort: int(r.SSHAddress().Port()),
		SSHCommand: fmt.Sprintf("ssh -F %s %s", m.Layout.SSHConfig(r.Name), r.Name),
		CPUs:       vm.CPUs, MemMiB: vm.MemMiB, DiskGiB: vm.DiskGiB, Ports: vm.Ports, Mounts: r.Shares, Networks: r.Attachments(), QEMUPort: vm.QEMUPort,
		AutoPorts: vm.ForwardsAutomatically(), Created: r.Created, Phases: r.Phases, Directory: m.Layout.Dir(r.Name),
		Arch: vm.Architecture(), Egress: vm.Egress.Or(ccloudvm.Egress{ccloudvm.EgressAny}),
	}
	for _, s := range r.Secrets {
		i.Secrets = append(i.Secrets, s.String())
	}
	if r.Copy != nil {
		i.Remote = r.Copy.Remote
	}
	f := facts{record: r, beingMade: state.Held(m.Layout.Dir(r.Name) + state.LockSuffix), supervised: state.Held(m.Layout.File(r.Name, state.SupervisorLockFile))}
	f.run, _ = m.Layout.Run(r.Name)
	var process qemu.Process
	if process, f.alive = m.Layout.Process(r.Name); f.alive && process.Stopped() {
		f.statusErr, f.stoppedPID = qemu.ErrUnresponsive, process.PID // without a wait, which would delay the whole list
	} else if vouched {
		f.status = qemu.Running
	} else if f.alive {
		asking, cancel := context.WithTimeout(ctx, answerLimit)
		defer cancel()
		if f.status, f.statusErr = m.askStatus(asking, r.Name, state.StatusSocket); f.statusErr != nil {
			f.alive = process.Wait(asking) != nil // QEMU closes its sockets before it exits
		}
	}
	_, f.suspended = m.Layout.Suspension(r.Name)
	if f.alive && f.stoppedPID == 0 {
		pid := m.Layout.SupervisorPID(r.Name)
		if stat, err := pidfd.Lookup(pid); err == nil && stat.State == 'T' {
			f.stoppedPID = pid
		}
	}
	i.State, i.Reason = derive(f)
	if gone := r.Orphaned(); gone != "" {
		i.Reason = strings.TrimPrefix(i.Reason+"; "+gone, "; ")
	}
	if i.State == ccloudvm.StateRunning {
		i.Mounts = withFileEvents(r.Shares, f.run, f.supervised)
	}
	if a := f.run.Accelerator; a.Kind != "" {
		i.Accelerator, i.CPUs = string(a.Kind), a.VCPUs(i.CPUs)
		if a.Kind == qemu.TCG && a.Reason != "" {
			i.Accelerator += ": " + a.Reason
		}
	}
	return i
}

func (m *Manager) askStatus(ctx context.Context, name, socket string) (qemu.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	monitor, err := qemu.Dial(ctx, m.Layout.Socket(name, socket))
	if err != nil {
		return "", err
	}
	defer monitor.Close()
	return monitor.Status(ctx)
}

// facts is all that is known about an instance at one moment.
type facts struct {
	record     *state.Record
	run        state.Run
	beingMade  bool // a command holds the instance's lock
	supervised bool
	alive      bool // QEMU is
	suspended  bool
	status     qemu.Status
	statusErr  error
	stoppedPID int // of QEMU or the supervisor, if a signal has stopped it
}

// derive returns the state that follows from the facts, with its reason.
func derive(f facts) (ccloudvm.State, string) {
	switch {
	case f.record.Failure != "":
		return ccloudvm.StateFailed, f.record.Failure
	case !f.record.Complete && f.beingMade:
		return ccloudvm.StateCreating, ""
	case !f.record.Complete:
		return ccloudvm.StateFailed, "its creation was interrupted: " + state.WaysOut(f.record)
	case f.stoppedPID != 0 && f.statusErr != nil:
		return ccloudvm.StateUnresponsive, fmt.Sprintf("a signal has stopped one of its processes: `kill -CONT %d` continues it, and `ccloudvm quit` cuts the power", f.stoppedPID)
	case f.alive && f.statusErr != nil && f.suspended:
		return ccloudvm.StateUnresponsive, "QEMU is not responding during a suspend or resume: wait, because `ccloudvm quit` discards the saved memory"
	case f.alive && f.statusErr != nil:
		return ccloudvm.StateUnresponsive, "QEMU is not responding" + f.record.Hint("`ccloudvm quit` ends it")
	case f.alive && f.status == qemu.Off:
		return ccloudvm.StateStopped, state.ShutDown
	case f.alive && f.status == qemu.InternalError:
		return ccloudvm.StateFailed, f.record.WithRemedy(state.InternalError)
	case f.alive && (f.status == qemu.IOError || f.run.Warning != ""):
		// on a full disk the supervisor cannot record its warning
		return ccloudvm.StateUnresponsive, f.record.WithRemedy(cmp.Or(f.run.Warning, state.HostDiskFull))
	case f.alive && f.status == qemu.Panicked:
		return ccloudvm.StateFailed, f.record.WithRemedy(state.Panicked)
	case f.alive && !f.supervised:
		return ccloudvm.StateRunning, "its supervisor was killed: `ccloudvm start` gives it a new one"
	case f.stoppedPID != 0:
		return ccloudvm.StateRunning, fmt.Sprintf("a signal has stopped its supervisor, which forwards ports: `kill -CONT %d` continues it", f.stoppedPID)
	case f.alive:
		return ccloudvm.StateRunning, ""
	case f.suspended && f.run.Failure != "":
		return ccloudvm.StateSuspended, f.run.Failure
	case f.suspended:
		return ccloudvm.StateSuspended, "run `ccloudvm resume` to continue"
	case !f.run.Ended.IsZero():
		return ccloudvm.StateStopped, f.record.WithRemedy(f.run.How)
	case f.run.Failure != "":
		return ccloudvm.StateStopped, f.run.Failure
	case !f.run.Started.IsZero() && !f.supervised: // a live supervisor is about to record the exit
		return ccloudvm.StateFailed, "QEMU and its supervisor were killed, or the host went down" + f.record.Hint("start it again")
	}
	return ccloudvm.StateStopped, ""
}
