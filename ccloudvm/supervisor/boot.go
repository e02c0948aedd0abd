package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// These limits are generous, because the host may be busy. A process that exits is noticed at once.
const (
	monitorLimit = 2 * time.Minute            // until a new QEMU answers
	LaunchLimit  = monitorLimit + time.Minute // for a supervisor, which first tries the accelerator
)

// firstDisk returns the path by which a machine that starts now opens its disk.
func firstDisk(l state.Layout, r *state.Record) string {
	own, second := l.File(r.Name, state.DiskFile), l.File(r.Name, state.SetUpDisk)
	os.Remove(second)
	if !r.Complete && os.Link(own, second) == nil {
		return second
	}
	return own
}

// start boots the machine. If KVM aborts although it passed its trial, start retries once with
// emulation.
func (s *supervisor) start(ctx context.Context) (qemu.Process, error) {
	dir := s.layout.Dir(s.record.Name)
	var err error
	if s.sockets, err = qemu.SocketDir(dir); err != nil {
		return qemu.Process{}, err
	}
	if s.forRelay, err = s.listen(state.RelaySocket); err != nil {
		return qemu.Process{}, err
	}
	if s.forSecrets, err = s.listen(state.SecretsSocket); err != nil {
		return qemu.Process{}, err
	}
	if p, err := qemu.Attach(dir); err == nil {
		s.log.Info("QEMU is already running", "pid", p.PID)
		if run, _ := s.layout.Run(s.record.Name); run.Netstack {
			if err := s.openNetstack(); err != nil { // the guest can still use the rest of its network
				s.log.Error("cannot forward a port", "err", err)
			}
		}
		return p, nil
	} else if s.adopts {
		return p, err // it was stopped meanwhile
	}
	saved, suspended := s.layout.Suspension(s.record.Name)
	if suspended {
		return s.resume(ctx, saved)
	}
	accelerator, err := s.prober.Choose(ctx, s.record.Accelerator)
	if err != nil {
		return qemu.Process{}, err
	}
	if s.record.Complete { // otherwise the events record the progress of the set-up
		os.Remove(s.layout.File(s.record.Name, state.EventsFile))
	}
	accelerator = LimitNesting(accelerator, s.record.Spec)
	p, err := s.boot(ctx, accelerator, nil)
	var failed *qemu.StartError
	if errors.As(err, &failed) && s.netstack != nil && s.prober.LacksWire(ctx) {
		s.log.Warn("QEMU is older than 7.2, so only programs that use the proxy can leave this sandbox")
		s.userNet = true
		p, err = s.boot(ctx, accelerator, nil)
	}
	if errors.As(err, &failed) && failed.Aborted() && accelerator.Kind == qemu.KVM && s.record.Accelerator != "kvm" {
		if accelerator, err = s.prober.Choose(ctx, "tcg"); err != nil {
			return p, err
		}
		accelerator.Reason = "Emulation (TCG) is used: QEMU aborted with KVM (" + failed.Status + ")."
		accelerator = LimitNesting(accelerator, s.record.Spec)
		p, err = s.boot(ctx, accelerator, nil)
	}
	if err != nil {
		return p, err
	}
	s.noteStart(accelerator, nil)
	return p, nil
}

// noteStart records the running machine's configuration. saved is nil unless the guest resumes from
// saved memory.
func (s *supervisor) noteStart(accelerator qemu.Accelerator, saved *state.Suspension) {
	s.note(func(r *state.Run) {
		r.Started, r.Accelerator, r.VM, r.Shares = time.Now(), accelerator, &s.record.Spec.VM, s.record.Shares
		r.Woken, r.VGA, r.FreePages, r.Guestd, r.PlugsVirtiofs = false, true, true, true, s.record.UsesVirtiofs()
		r.Netstack = s.netstack != nil
		if saved != nil {
			r.Woken, r.VGA, r.FreePages, r.Guestd = saved.Woken, saved.VGA, saved.FreePages, saved.Guestd
		}
	})
}

// resume starts the machine of a suspended guest and restores its RAM.
func (s *supervisor) resume(ctx context.Context, saved state.Suspension) (qemu.Process, error) {
	s.record, s.userNet = s.record.With(saved.VM, saved.Shares), !saved.Netstack
	// A guest suspended by 0.6 may have several emulated vCPUs, and crash when it runs VMs (ADR
	// 135). Its vCPU count cannot change on resume, so run all vCPUs on one host thread instead.
	if spec := s.record.Spec; spec.RunsVMs() && saved.Accelerator.CrashesWhenNesting(spec.VM.CPUs) {
		saved.Accelerator.OneThread = true
	}
	p, err := s.boot(ctx, saved.Accelerator, &saved)
	if err == nil {
		if err = s.restore(ctx, saved); err != nil {
			// Wait for the exit, or the next command would find the instance running.
			exiting, cancel := context.WithTimeout(ctx, state.QuitLimit)
			defer cancel()
			if p.Kill() == nil {
				_ = p.Wait(exiting)
			}
		}
	}
	if err != nil {
		return p, fmt.Errorf("cannot resume %s: %w%s", s.record.Name, err,
			s.record.Hint("`ccloudvm quit "+s.record.Name+"` discards its saved memory, and `start` then boots it"))
	}
	s.noteStart(saved.Accelerator, &saved)
	return p, nil
}

// boot starts QEMU. The machine of a suspended guest waits for its RAM snapshot.
func (s *supervisor) boot(ctx context.Context, accelerator qemu.Accelerator, saved *state.Suspension) (qemu.Process, error) {
	m, err := Machine(s.record, s.layout, accelerator, s.sockets)
	if err != nil {
		return qemu.Process{}, err
	}
	m.Disks[0].Path = firstDisk(s.layout, s.record)
	if saved != nil {
		m.Type, m.Incoming, m.FormerNetwork, m.NoVGA = saved.Machine, true, saved.Woken && !saved.Netstack, !saved.VGA
		m.FreePages, m.Shares = saved.FreePages, WithoutVirtiofs(m.Shares)
		if s.mapsRAM(*saved) {
			m.RAMFile = s.layout.File(s.record.Name, state.RAMFile)
		}
		if !saved.Guestd {
			m.Channels = m.Channels[:1]
		}
	}
	if err := errors.Join(s.openNetworks(), s.confine(&m, saved)); err != nil {
		return qemu.Process{}, err
	}
	return startMachine(ctx, qemu.Launch{Machine: m, Dir: s.layout.Dir(s.record.Name), Ready: monitorLimit, EndsWithStarter: s.record.Throwaway.Owned()})
}

// checkProcessor refuses the saved memory of a suspension or a layer if the host has lost one of
// its HostFeatures. QEMU would load it, and the guest would crash when it next used the feature.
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

// restore loads the saved memory into a waiting QEMU and resumes the guest.
func (s *supervisor) restore(ctx context.Context, saved state.Suspension) error {
	name := s.record.Name
	ctx, cancel := context.WithTimeout(ctx, state.StateLimit(s.record.Spec.VM.MemMiB))
	defer cancel()
	file, err := os.Open(s.layout.File(name, state.MemoryFile))
	if err != nil {
		return err
	}
	defer file.Close()
	monitor, err := qemu.Dial(ctx, s.sockets+"/"+state.SuperviseSocket)
	if err != nil {
		return err
	}
	defer monitor.Close()
	if err := checkProcessor(ctx, monitor, saved.Features); err != nil {
		return err
	}
	if err := s.restoreState(ctx, monitor, saved, file); err != nil {
		if words := qemu.Stderr(s.layout.Dir(name)); words != "" {
			err = errors.New(words)
		}
		return err
	}
	if err := s.layout.Forget(name); err != nil {
		return err
	}
	return monitor.Continue(ctx)
}

// startMachine starts QEMU, and a daemon for each of its virtiofs shares.
func startMachine(ctx context.Context, l qemu.Launch) (qemu.Process, error) {
	l.Machine.Shares = slices.Clone(l.Machine.Shares)
	if l.Machine.MemoryFD != 0 {
		fd, err := unix.MemfdCreate("ram", unix.MFD_CLOEXEC)
		if err != nil {
			return qemu.Process{}, fmt.Errorf("cannot create shared memory: %w", err)
		}
		ram := os.NewFile(uintptr(fd), "ram")
		defer ram.Close()
		l.Files = []*os.File{ram}
	}
	for i, s := range l.Machine.Shares {
		if s.VirtiofsFD == 0 {
			continue
		}
		connection, err := startVirtiofsd(ctx, s, l.Machine.Name, os.Stderr)
		if err != nil {
			return qemu.Process{}, fmt.Errorf("cannot share %s: %w", s.Path, err)
		}
		defer connection.Close()
		l.Machine.Shares[i].VirtiofsFD = firstExtraFD + len(l.Files)
		l.Files = append(l.Files, connection)
	}
	start := func() (qemu.Process, error) {
		return withStopSignalsBlocked(func() (qemu.Process, error) { return qemu.Start(ctx, l) })
	}
	if l.Machine.RAMFile != "" {
		return withoutFallocate(start)
	}
	return start()
}

// firstExtraFD is the descriptor of a child's first file after standard error.
const firstExtraFD = 3
