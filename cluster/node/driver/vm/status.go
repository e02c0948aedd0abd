package vm

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// carrier is the directory of one virtual machine:
//
//	machine.json  the machine; exists if and only if it was created
//	base          its image, a hard or symbolic link
//	disk.qcow2    its disk, an overlay on base; a machine that boots from a volume has neither,
//	              and a restored disk has no backing file
//	seed.iso      its NoCloud seed
//	vars.fd       its UEFI variables
//	internal-error, guest-panicked, prelaunch  exists if the last QEMU was ended in that run state
//	copy          the stage of a running copy or migration, for cleanup after a crash
//	arrival       exists from the start of an incoming migration until the guest runs here
//	qmp, attend, console, agent  sockets of the QEMU that was started last
//
// It also has the files of QEMU's shim.
type carrier struct {
	shim.Carrier
	arch     arch.Arch
	patience time.Duration // timeout of each QMP command
}

// description is machine.json.
type description struct {
	Generation uint64           `json:"generation"`
	Tenant     string           `json:"tenant"`
	Name       string           `json:"name"`
	VCPUs      cluster.CPU      `json:"vcpus"`
	MemoryMiB  int64            `json:"memory_mib"`
	DiskMiB    int64            `json:"disk_mib,omitempty"` // minimum size of the root disk, applied at each start
	Pids       int64            `json:"pids"`
	Firmware   cluster.Firmware `json:"firmware"`
	// format of the image; empty if the machine boots from its first volume
	Base    string          `json:"base"`
	Port    string          `json:"port,omitempty"`
	MAC     string          `json:"mac,omitempty"`
	Volumes []driver.Volume `json:"volumes,omitempty"`
	Secrets string          `json:"secrets,omitempty"` // their directory

	GuestAgent bool `json:"guest_agent,omitempty"` // the machine has a port for the guest agent
}

func (d *Driver) describe(instance driver.Instance) description {
	if !d.arch.PC { // it has no BIOS
		instance.Spec.Firmware = cluster.UEFI
	}
	return description{
		Generation: instance.Generation, Tenant: instance.Tenant, Name: instance.Name, VCPUs: instance.Spec.Requirements.VCPUs,
		MemoryMiB: instance.Spec.Requirements.MemoryMiB, Pids: instance.Spec.Requirements.Pids, Firmware: instance.Spec.Firmware,
		Port: instance.Network.Port, MAC: instance.Network.MAC, Volumes: instance.Volumes, Secrets: instance.Secrets,
		GuestAgent: instance.Spec.Snapshot != nil && instance.Spec.Snapshot.GuestAgent,
		DiskMiB:    instance.Spec.Requirements.DiskMiB,
	}
}

// threads is how many processors the guest sees.
func (d description) threads() int { return int((d.VCPUs + cluster.VCPU - 1) / cluster.VCPU) }

// boots says whether the machine boots from a volume, which then cannot be detached.
func (d description) boots(volume string) bool {
	return d.Base == "" && len(d.Volumes) > 0 && d.Volumes[0].ID == volume
}

const (
	machineFile = "machine.json"
	baseFile    = "base"
	diskFile    = "disk.qcow2"
	seedFile    = "seed.iso"
	varsFile    = "vars.fd"
	monitorFile = "qmp"
	attendFile  = "attend" // a second monitor, because QEMU serves one client at a time on each
	consoleFile = "console"
	agentFile   = "agent"
	copyFile    = "copy"
	arrivalFile = "arrival"
)

// describe reads machine.json; fs.ErrNotExist means that nothing was created.
func (c carrier) describe() (description, error) {
	return statefile.ReadJSON[description](c.File(machineFile))
}

// status is the machine's status by its files.
func (c carrier) status() (driver.Status, error) {
	described, err := c.describe()
	if errors.Is(err, fs.ErrNotExist) {
		return driver.Status{ID: c.ID, Condition: driver.Absent}, nil
	}
	if err != nil {
		return driver.Status{}, err
	}
	if c.Has(arrivalFile) {
		return driver.Status{ID: c.ID, Generation: described.Generation, Condition: driver.Created}, nil
	}
	status, state, err := c.Status(described.Generation)
	if status.Condition == driver.Ended {
		c.ending(&status, state, strings.Join(c.Last(errorLines), "\n"))
		failed := 1 // QEMU was told to quit, so its own exit code is 0
		switch {
		case c.Has(string(qemu.InternalError)):
			status.ExitCode, status.Interrupted = &failed, !state.Asked
			status.Reason = "QEMU reported an internal error; `ciao logs` shows its last output"
		case c.Has(string(qemu.PreStart)):
			status.ExitCode, status.Interrupted, status.Reason = &failed, !state.Asked, "its start was interrupted"
		case c.Has(string(qemu.Panicked)):
			status.ExitCode, status.Reason = &failed, panicked
		}
	}
	return status, err
}

const panicked = "the guest's kernel panicked; `ciao logs` shows its last output"

// errorLines is how many lines an error of QEMU takes at most: a message, and hints below it.
const errorLines = 3

// ending derives what became of the guest from how QEMU exited, and from the end of its output.
func (c carrier) ending(status *driver.Status, state shim.State, output string) {
	last := output[strings.LastIndexByte(output, '\n')+1:]
	prefix := c.arch.QEMU + ": "
	message := strings.LastIndex(output, prefix)
	status.Finished, status.ExitCode = state.Ended, state.Code
	if status.Finished.IsZero() {
		status.Finished = state.Begun
	}
	switch {
	case state.Code == nil:
		status.Interrupted, status.Reason = !state.Asked, "QEMU and its shim were killed, or the machine went down"
	case !state.Asked && (state.Down || strings.Contains(last, prefix+terminated)):
		// the guest may have printed more before it
		status.Interrupted, status.Reason = true, "QEMU was terminated, as happens when the node shuts down"
	case *state.Code == 0:
		status.Reason = "the guest shut down"
	case *state.Code > 128:
		status.Interrupted, status.Reason = !state.Asked, "QEMU was killed by signal "+signal(*state.Code-128)
	case message >= 0:
		status.Reason = "QEMU failed: " + strings.ReplaceAll(output[message+len(prefix):], "\n", "; ")
	default:
		status.Reason = panicked
	}
}

// terminated begins QEMU's last line when a signal asked it to end. Its exit code is 0 in that
// case.
const terminated = "terminating on signal "

func signal(number int) string { return fmt.Sprintf("%d (%s)", number, syscall.Signal(number)) }
