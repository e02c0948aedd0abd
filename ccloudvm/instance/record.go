package instance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/arch"
)

// recordVersion is the format of Record. Version 2 added Layer and version 3 added Base. A program
// that does not know them would delete or replace the disk's backing files. Version 4 added
// Project, without which an older program would trust the project file. Version 5 added the egress
// allow-list, which an older program would ignore, and virtiofs mounts, which it would mistake for
// copied directories. Version 6 added other architectures, which it would boot as amd64. Version 7
// added tools, localhost forwards and dev containers, which it would drop from the record.
// Version 8 added secrets, copies and throw-away VMs, which it would drop as well.
const recordVersion = 8

// Record is the stored configuration of an instance.
type Record struct {
	Version  int           `json:"version"`
	Name     string        `json:"name"`
	Workload string        `json:"workload"` // what create was asked for
	Spec     ccloudvm.Spec `json:"spec"`
	Image    image.Image   `json:"image"` // where it was in the cache: see Base
	UUID     string        `json:"uuid"`
	Address  netip.Addr    `json:"address"`
	User     string        `json:"user"` // the login in the guest
	// of the first network device; only releases up to 0.5 chose one (see HardwareAddress)
	MAC string `json:"mac,omitempty"`
	// the machine-id of a clone, whose disk still has the original's
	MachineID string `json:"machine_id,omitempty"`
	// the guest's public SSH key, as in known_hosts
	HostKey string           `json:"host_key"`
	Shares  []ccloudvm.Share `json:"shares"`
	// PCIe ports for hot-plugged shares; saved memory needs the same number
	SharePorts int `json:"share_ports,omitempty"`
	// its address in each network that it is in, or was
	Networks map[string]netip.Addr `json:"networks,omitempty"`
	// the ID of its image in the base store; empty until an older instance is migrated
	Base string `json:"base,omitempty"`
	// the layer that backs its disk; empty if the base does
	Layer string `json:"layer,omitempty"`
	// its per-instance commands (ccloudvm.Spec.PerInstance) have yet to run
	Due bool `json:"due,omitempty"`
	// by snapshot name, what is restored along with the disk
	Snapshots map[string]snapshotSettings `json:"snapshots,omitempty"`
	// of the host's resolver, when the instance was made
	SearchDomains []string `json:"search_domains,omitempty"`
	// auto, kvm or tcg, as asked for
	Accelerator string    `json:"accelerator"`
	Created     time.Time `json:"created"`
	Complete    bool      `json:"complete"` // the set-up succeeded
	// the request, until the set-up has succeeded
	Request *CreateRequest `json:"request,omitempty"`
	// why the creation of a kept instance failed
	Failure string           `json:"failure,omitempty"`
	Phases  []ccloudvm.Phase `json:"phases"`
	// nil unless a project file made the instance
	Project *Project `json:"project,omitempty"`
	// nil unless `run --rm` made the instance
	Throwaway *Throwaway `json:"throwaway,omitempty"`
	// the guest's clone of a checkout, if it has one instead of a mount
	Copy    *gitcopy.Copy   `json:"copy,omitempty"`
	Secrets []egress.Secret `json:"secrets,omitempty"`
}

func (r *Record) arch() arch.Arch { return arch.Of(r.Spec.VM.Architecture()) }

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
	// it has a VGA device if it boots by firmware; earlier releases gave it none
	VGA bool `json:"vga,omitempty"`
	// it has free page reporting, which earlier releases lacked
	FreePages bool `json:"free_pages,omitempty"`
	// its virtiofs devices are hot-pluggable, unlike those of earlier releases
	PlugsVirtiofs bool `json:"plugs_virtiofs,omitempty"`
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
func (r Run) Stretch(limit time.Duration) time.Duration { return stretch(r.Accelerator, limit) }

// booted reports whether the guest has probably finished booting.
func (r Run) booted() bool {
	return r.Woken || !r.Accepted.IsZero() || time.Since(r.Started) > time.Minute
}

// ShutDown reports whether the guest powered itself off.
func (r Run) ShutDown() bool { return r.How == shutDown }

// asStarted is the record of the machine that runs, or ran last.
func (l Layout) asStarted(r *Record) *Record {
	run, err := l.run(r.Name)
	if err != nil || run.VM == nil {
		return r
	}
	return r.with(*run.VM, run.Shares)
}

// with returns a copy with other hardware and shares, but the same ports.
func (r *Record) with(vm ccloudvm.VM, shares []ccloudvm.Share) *Record {
	other := *r
	vm.Ports = r.Spec.VM.Ports
	other.Spec.VM, other.Shares = vm, r.withImagePaths(shares)
	return &other
}

// sshAddress returns where the host reaches the guest's SSH server.
func (r *Record) sshAddress() netip.AddrPort {
	for _, p := range r.Spec.VM.Ports {
		if !p.IsSSH() {
			continue
		}
		at := where(r.Address, p)
		if at.Addr().IsUnspecified() {
			return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), at.Port())
		}
		return at
	}
	return netip.AddrPortFrom(r.Address, ccloudvm.DefaultSSHHostPort)
}

func (m *Manager) load(name string) (*Record, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	var r Record
	err := readJSON(m.Layout.file(name, recordFile), &r)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if _, err := os.Stat(m.Layout.Dir(name)); err != nil {
			return nil, m.notFound(name)
		}
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s has no record, so its creation was interrupted: delete it", name), Cause: err}
	case errors.Is(err, fs.ErrPermission):
		remedy := guest.Quote("sudo", "chown", "-hR", "--from=0", fmt.Sprint(os.Getuid(), ":", os.Getgid()), m.Layout.Dir(name))
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState,
			Text: fmt.Sprintf("you may not read the record of %s; if root has written it, run `%s`", name, remedy), Cause: err}
	case err != nil:
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState,
			Text: fmt.Sprintf("cannot read the record of %s (%v): repair %s, or delete the instance", name, err, m.Layout.file(name, recordFile)), Cause: err}
	case r.Version > recordVersion:
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState,
			Text: fmt.Sprintf("%s was created by a newer ccloudvm (record version %d; this one supports %d): upgrade ccloudvm", name, r.Version, recordVersion)}
	}
	r.Name = name // which its directory has, also when a rename was interrupted
	return &r, nil
}

func (m *Manager) save(r *Record) error {
	switch p := r.Project; {
	case r.Throwaway != nil || r.Copy != nil || len(r.Secrets) > 0:
		r.Version = 8
	case r.Spec.Tools != nil || p != nil && (p.Localhost != nil || p.DevContainer != ""):
		r.Version = 7
	case r.Spec.VM.Architecture() != arch.AMD64:
		r.Version = 6
	case r.Spec.VM.Egress.Restricted() || r.usesVirtiofs():
		r.Version = 5
	case r.Project != nil:
		r.Version = 4
	case r.Base != "":
		r.Version = 3
	case r.Layer != "":
		r.Version = 2
	default:
		r.Version = 1
	}
	if err := writeJSON(m.Layout.file(r.Name, recordFile), r); err != nil {
		return hostError("cannot write the record of "+r.Name, err)
	}
	return nil
}

func (l Layout) run(name string) (Run, error) {
	var run Run
	return run, readJSON(l.file(name, runFile), &run)
}

func readJSON(path string, into any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

// writeJSON replaces a file atomically and durably.
func writeJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(path, append(b, '\n'))
}

func writeFile(path string, content []byte) error {
	return renameio.WriteFile(path, content, 0o600, renameio.WithTempDir(filepath.Dir(path)))
}
