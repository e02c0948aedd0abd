package state

import (
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

var processInNote = regexp.MustCompile(`\(process ([0-9]+)\)`)

// SupervisorPID returns the pid of an instance's supervisor, or 0. It is in the lock file, and
// cannot be reused while the lock is held.
func (l Layout) SupervisorPID(name string) int {
	path := l.File(name, SupervisorLockFile)
	if !Held(path) {
		return 0
	}
	note, _ := os.ReadFile(path)
	found := processInNote.FindSubmatch(note)
	if found == nil || !Held(path) {
		return 0
	}
	pid, _ := strconv.Atoi(string(found[1]))
	return pid
}

// Stretch scales a limit that fits hardware virtualisation to the accelerator that runs.
func Stretch(a qemu.Accelerator, limit time.Duration) time.Duration {
	return limit * time.Duration(a.TimeScale())
}

// Process is the QEMU of an instance, if it runs.
func (l Layout) Process(name string) (qemu.Process, bool) {
	p, err := qemu.Attach(l.Dir(name))
	return p, err == nil
}

// Limits of ending a machine.
const (
	QuitLimit    = 5 * time.Second  // from quit to QEMU's end
	DestroyLimit = 60 * time.Second // for removing an instance, its QEMU included
	stopLimit    = 15 * time.Second // for the work of a shutdown, with hardware virtualisation
)

// The supervisor's notes on how a guest has ended, or what is wrong with it.
const (
	ShutDown        = "the guest shut down"
	Panicked        = "the guest's kernel panicked"
	InternalError   = "the guest crashed: QEMU reported an internal error"
	HostDiskFull    = "the host's disk is full and the guest is paused: free some space"
	VirtiofsdExited = "virtiofsd has exited, so a mount hangs"
)

// Run is what the supervisor records about one run of QEMU.
type Run struct {
	ID          string           `json:"id"` // chosen by the command that started the supervisor
	Started     time.Time        `json:"started,omitzero"`
	Accelerator qemu.Accelerator `json:"accelerator"`
	// what QEMU was started with; the record may say by now what the next start is to have
	VM     *ccloudvm.VM     `json:"vm,omitempty"`
	Shares []ccloudvm.Share `json:"shares,omitempty"`
	// the status of file events by tag (package watch); nil if the supervisor relays none
	FileEvents map[string]string `json:"file_events,omitzero"`
	// the port of the host's loopback on which the supervisor relays git, if it does
	GitRelay int `json:"git_relay,omitempty"`
	// it has a VGA device if it boots by firmware; earlier releases gave it none
	VGA bool `json:"vga,omitempty"`
	// it has free page reporting, which earlier releases lacked
	FreePages bool `json:"free_pages,omitempty"`
	// it has the port of guestd, which earlier releases lacked
	Guestd bool `json:"guestd,omitempty"`
	// its virtiofs devices are hot-pluggable, unlike those of earlier releases
	PlugsVirtiofs bool `json:"plugs_virtiofs,omitempty"`
	// the supervisor terminates its network, unlike that of earlier releases' sandboxes
	Netstack bool `json:"netstack,omitempty"`
	// the supervisor was started by a command that lacked the value of a secret
	LacksSecrets bool `json:"lacks_secrets,omitempty"`
	// its guest resumed from a layer's RAM snapshot, and has not rebooted since
	Woken   bool   `json:"woken,omitempty"`
	Failure string `json:"failure,omitempty"` // QEMU did not start
	Broken  string `json:"broken,omitempty"`  // the guest will not get ready
	// such as: paused, the host's disk is full
	Warning string `json:"warning,omitempty"`
	// the guest came to the workload's commands, or to the end of a boot
	Accepted time.Time `json:"accepted,omitzero"`
	Ended    time.Time `json:"ended,omitzero"` // QEMU is gone
	How      string    `json:"how,omitempty"`  // why it ended
}

// The guest reports the phases of its first boot as messages that begin with PhaseMark.
// ProvisioningPhase is the one in which the workload's commands run.
const (
	PhaseMark         = "@"
	ProvisioningPhase = "provisioning"
)

// Stretch scales a limit that suits hardware virtualisation to the run's accelerator. Use it only
// for the processor's work: timers, the network and the disk are no faster with KVM.
func (r Run) Stretch(limit time.Duration) time.Duration { return Stretch(r.Accelerator, limit) }

// Booted reports whether the guest has probably finished booting.
func (r Run) Booted() bool {
	return r.Woken || !r.Accepted.IsZero() || time.Since(r.Started) > time.Minute
}

// ShutDown reports whether the guest powered itself off.
func (r Run) ShutDown() bool { return r.How == ShutDown }

// AsStarted is the record of the machine that runs, or ran last.
func (l Layout) AsStarted(r *Record) *Record {
	run, err := l.Run(r.Name)
	if err != nil || run.VM == nil {
		return r
	}
	return r.With(*run.VM, run.Shares)
}

// Run reads the supervisor's notes about an instance's latest run.
func (l Layout) Run(name string) (Run, error) {
	var run Run
	return run, ReadJSON(l.File(name, RunFile), &run)
}

// Limits of a guest's work with hardware virtualisation; see [Run.Stretch].
const (
	BootLimit = 90 * time.Second // generous, because the host may be busy
	SSHLimit  = 20 * time.Second // until a guest that has booted accepts a login
)

// Timers in a guest. They run in real time, so limits add them without stretching.
const (
	UnitTimer   = 90 * time.Second  // systemd waits this long for a unit or a device
	OnlineTimer = 120 * time.Second // systemd-networkd-wait-online delays cloud-init and sshd this long
)

// SetUpLimit bounds a workload's commands. It is not stretched, because downloads are no faster
// with KVM.
const SetUpLimit = 4 * time.Hour

// BootLimit returns how long the guest may take until cloud-init reports.
func (r Run) BootLimit() time.Duration { return r.Stretch(BootLimit) + OnlineTimer }

// LoginLimit returns how long the guest may take to boot and to accept a login.
func (r Run) LoginLimit() time.Duration { return r.BootLimit() + r.Stretch(SSHLimit) }

// StopLimit returns how long the guest may take to shut down. It allows for two units in a row that
// systemd has to kill.
func (r Run) StopLimit() time.Duration { return r.Stretch(stopLimit) + 2*UnitTimer }
