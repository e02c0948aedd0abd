package supervisor

import (
	"context"
	"fmt"
	"os"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// HostFeatures returns the features of the host's processor that a guest may be using. An emulated
// guest uses none.
func HostFeatures(ctx context.Context, monitor *qemu.Monitor, a qemu.Accelerator) ([]string, error) {
	if a.Kind != qemu.KVM {
		return nil, nil
	}
	return monitor.HostFeatures(ctx)
}

// SaveState writes the RAM and the devices of the machine that was started from r.
func SaveState(ctx context.Context, l state.Layout, monitor *qemu.Monitor, r *state.Record, file *os.File) error {
	if !r.UsesVirtiofs() {
		return monitor.Save(ctx, file)
	}
	ram, err := openRAM(l, r.Name)
	if err != nil {
		return err
	}
	defer ram.Close()
	return monitor.SaveShared(ctx, file, ram)
}

// mapsRAM reports whether the machine maps its saved RAM instead of copying it. Such a machine
// cannot return free pages to the host or use huge pages, so only throw-away VMs and sets of
// forks do (ADR 138).
func (s *supervisor) mapsRAM(saved state.Suspension) bool {
	return saved.Split && (saved.Mapped || s.record.Throwaway.Owned())
}

// restoreState loads what SaveState wrote.
func (s *supervisor) restoreState(ctx context.Context, monitor *qemu.Monitor, saved state.Suspension, file *os.File) (err error) {
	var ram *os.File
	restore := monitor.RestoreShared
	switch {
	case s.record.UsesVirtiofs():
		ram, err = openRAM(s.layout, s.record.Name)
	case saved.Split && !s.mapsRAM(saved):
		restore = monitor.RestoreSplit
		ram, err = os.Open(s.layout.File(s.record.Name, state.RAMFile))
	default:
		return monitor.Restore(ctx, file)
	}
	if err != nil {
		return err
	}
	defer ram.Close()
	return restore(ctx, file, ram)
}

// openRAM opens the shared memory that startMachine gave an instance's QEMU.
func openRAM(l state.Layout, name string) (*os.File, error) {
	p, err := qemu.Attach(l.Dir(name))
	if err != nil {
		return nil, err
	}
	return os.OpenFile(fmt.Sprintf("/proc/%d/fd/%d", p.PID, firstExtraFD), os.O_RDWR, 0)
}
