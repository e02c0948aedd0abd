package vm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/statefile"
)

const (
	// arrivingFile becomes machineFile when the guest has arrived. Until then it does not exist.
	arrivingFile = machineFile + ".arriving"

	maxVariablesBytes = 64 << 20 // the size of a flash device on arm64; those of x86 are smaller
)

// claim makes an empty carrier for the guest, and directs its own disks there.
func (m *immigrant) claim(ctx context.Context) error {
	if !cluster.ValidID(m.Instance.ID) {
		return fmt.Errorf("%w: %q is not the id of an instance", cluster.ErrInvalid, m.Instance.ID)
	}
	m.carrier = m.driver.carrier(m.Instance.ID)
	if m.carrier.Has(machineFile) {
		return fmt.Errorf("%w: the target still has an earlier copy of the instance; try again when it has been removed", cluster.ErrConflict)
	}
	if err := m.driver.Delete(ctx, m.carrier.ID); err != nil { // an interrupted migration
		return err
	}
	m.admitted = true
	for i, one := range m.Disks {
		switch one.Role {
		case cluster.PartRootDisk:
			m.Disks[i].To = m.carrier.File(diskFile)
		case cluster.PartVariables:
			m.Disks[i].To = m.carrier.File(varsFile)
		}
	}
	if err := os.MkdirAll(m.carrier.Directory, 0o700); err != nil {
		return err
	}
	return os.WriteFile(m.carrier.File(arrivalFile), nil, 0o600)
}

func createVariables(path string, size int64) error {
	if size <= 0 || size > maxVariablesBytes {
		return fmt.Errorf("%w: %d bytes is not the size of UEFI variables", cluster.ErrInvalid, size)
	}
	return os.WriteFile(path, make([]byte, size), 0o600)
}

// admit starts a QEMU with the guest's hardware, which waits for its memory.
func (m *immigrant) admit(ctx context.Context, r request) error {
	b, err := parseBlueprint(m.Blueprint)
	if err != nil {
		return err
	}
	now, err := parseBlueprint(r.Blueprint)
	if err != nil {
		return err
	}
	described := m.driver.describe(m.Instance)
	described.VCPUs, described.MemoryMiB, described.Base, described.GuestAgent = b.VCPUs, b.MemoryMiB, b.Base, b.GuestAgent
	if !reflect.DeepEqual(b, now) || !described.hasPorts(b.Ports) {
		return interrupted("the instance was restarted, or a volume was attached or detached, during the move")
	}
	if err := m.create(ctx, r.Sizes); err != nil {
		return err
	}
	err = cmp.Or(
		reachable(described.Volumes),
		statefile.Write(m.carrier.File(seedFile), r.Seed, true),
		statefile.WriteJSON(m.carrier.File(arrivingFile), described, true),
		statefile.SyncDirectory(filepath.Dir(m.carrier.Directory)),
		statefile.SyncDirectory(m.driver.config.Instances))
	if err != nil {
		return err
	}
	if err := m.spawn(ctx, m.staged(described), b); err != nil {
		return err
	}
	return m.verify(ctx, b)
}

// verifiedCPU is the CPU that a receiving QEMU was found to have, with all that determines it.
type verifiedCPU struct {
	inputs []any
	cpu    *qemu.Processor
}

// verify refuses a new QEMU in which the guest would see other hardware. Reading the CPU is slow,
// so a series of equal guests, as in an evacuation, has it read only once.
func (m *immigrant) verify(ctx context.Context, b blueprint) error {
	inputs := []any{m.monitor.Version, m.host, b.Type, b.VCPUs, b.Processor}
	if last := m.driver.verified.Load(); last != nil && reflect.DeepEqual(last.inputs, inputs) {
		m.driver.processorOf(m.carrier.ID).Store(last.cpu)
	}
	made, err := m.driver.hardware(ctx, m.carrier.ID, m.monitor)
	switch {
	case err != nil:
		return err
	case !slices.Equal(made.Devices, b.Devices):
		return notLive("another version of ciao has started it with different devices")
	case b.Processor == nil:
		return nil
	}
	if changed := b.Processor.Differences(*made.Processor); len(changed) > 0 {
		return unequalCPU(m.driver.arch, "its CPU on the target would differ in %s", firstFew(changed))
	}
	m.driver.verified.Store(&verifiedCPU{inputs, made.Processor})
	return nil
}

// hasPorts reports whether the disks in a running machine's ports are the described ones.
func (d description) hasPorts(ports map[string]int) bool {
	removable := 0
	for _, v := range d.Volumes {
		if _, has := ports[diskID(v.ID)]; has {
			removable++
		} else if !d.boots(v.ID) {
			return false
		}
	}
	return removable == len(ports)
}

// staged returns a description whose volumes are in the files that receive them.
func (m *immigrant) staged(described description) description {
	described.Volumes = slices.Clone(described.Volumes)
	for _, one := range m.Disks {
		if at := described.place(one.Volume); at >= 0 {
			described.Volumes[at].Place.File = disk.Qcow2(one.To)
		}
	}
	return described
}

func (m *immigrant) spawn(ctx context.Context, described description, b blueprint) error {
	d, c := m.driver, m.carrier
	for _, v := range described.Volumes {
		if v.Place.File.Path != "" && !slices.ContainsFunc(m.Disks, func(one driver.DiskCopy) bool { return one.Volume == v.ID }) {
			return fmt.Errorf("%w: the local volume %s is not part of the move", cluster.ErrInvalid, v.Name)
		}
	}
	accelerator, err := d.choose(ctx)
	if err != nil {
		return err
	}
	offered, err := d.examine(ctx, accelerator.Kind) // afresh: an upgrade of QEMU adds features
	if err != nil {
		return err
	}
	if err := d.canContinue(b)(offered); err != nil {
		return err
	}
	m.host = offered.Host
	turn, err := c.Take(ctx)
	if err != nil || turn == nil {
		return cmp.Or(err, fmt.Errorf("%w: the instance is running on the target", cluster.ErrConflict))
	}
	defer turn.Close()
	described.VCPUs += migrationCPU // only for the control group
	err = d.spawn(ctx, c, described, accelerator, turn, func(machine *qemu.Machine) {
		machine.Incoming, machine.Type, machine.Padded = true, b.Type, b.Padded
		machine.VCPUs, machine.DiskPorts, machine.Ports = description{VCPUs: b.VCPUs}.threads(), b.DiskPorts, b.Ports
		if b.Processor != nil {
			machine.Processor = b.Processor.On(offered.Host)
		}
		setNoQueueReset(machine, b.NoQueueReset && offered.AtLeast(7, 2))
	})
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, d.Scaled(startWait))
	defer cancel()
	c.patience = d.Scaled(startWait)
	if m.monitor, err = c.monitor(limited); err != nil && limited.Err() == nil {
		return m.whyExited(ctx)
	} else if err != nil {
		return err
	}
	return d.allowStreams(c, accelerator, described, len(m.open)+1)
}

// whyExited explains the end of the receiving QEMU.
func (m *immigrant) whyExited(ctx context.Context) error {
	if m.helper == nil {
		limited, cancel := context.WithTimeout(ctx, m.driver.Scaled(quitWait))
		defer cancel()
		_ = m.carrier.Wait(limited) // only for its last words
		if state, _ := m.carrier.State(); state.Code != nil && *state.Code == 1 {
			return notLive("the target's QEMU has refused it (%s)", strings.Join(m.carrier.Last(errorLines), "; "))
		}
	}
	return interrupted("the target's QEMU was killed")
}

// receiveMemory does not tell QEMU when the stream breaks. So QEMU exits only for its own reasons.
func (m *immigrant) receiveMemory(ctx context.Context) error {
	socket, err := m.relays.open(ctx, m.Streams, memoryStream, false)
	if err != nil {
		return err
	}
	defer socket.Close()
	return m.monitor.Receive(ctx, socket)
}

// arrive waits until QEMU has loaded the guest, and makes the machine exist.
func (m *immigrant) arrive(ctx context.Context) error {
	if err := m.monitor.AwaitMigration(ctx, nil, func(p qemu.Migration) (bool, error) { return p.Completed(), nil }); err != nil {
		return err
	}
	if err := m.stopServing(ctx); err != nil {
		return err
	}
	if err := m.syncDisks(); err != nil {
		return err
	}
	if err := os.Rename(m.carrier.File(arrivingFile), m.carrier.File(machineFile)); err != nil {
		return err
	}
	return statefile.SyncDirectory(m.carrier.Directory)
}

// HasPausedArrival reports whether a guest has migrated to this node, and Start would resume it.
func (d *Driver) HasPausedArrival(id string) bool {
	c := d.carrier(id)
	if !c.Has(arrivalFile) || !c.Has(machineFile) {
		return false
	}
	running, _ := c.Running() // Stop reports an error
	return running
}

// resumeArrived runs a guest that has migrated to this node. It returns false if the guest's memory
// is lost, so that it must boot. After an error the guest stays paused, unless another node has
// taken over its volumes.
func (d *Driver) resumeArrived(ctx context.Context, c carrier, described description, confirm func(context.Context) error) (bool, error) {
	defer d.Changed(c.ID)
	running, err := c.Running()
	if err != nil {
		return false, err
	} else if !running {
		return false, d.reset(ctx, c)
	}
	if confirm != nil {
		if err := confirm(ctx); errors.Is(err, cluster.ErrConflict) {
			return false, errors.Join(err, d.reset(context.WithoutCancel(ctx), c))
		} else if err != nil {
			return false, err
		}
	}
	err = c.talk(ctx, func(monitor *qemu.Monitor) error {
		if err := monitor.Continue(ctx); err != nil {
			return err
		}
		return monitor.Announce(ctx)
	})
	if err != nil {
		return false, fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	if err := cgroup.LimitCPU(cgroup.Root, d.Group(c.ID), described.VCPUs); err != nil {
		return false, err
	}
	return true, os.Remove(c.File(arrivalFile))
}
