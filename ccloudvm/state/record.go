package state

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/arch"
)

// recordVersion is the format of Record. Version 2 added Layer and version 3 added Base. A program
// that does not know them would delete or replace the disk's backing files. Version 4 added
// Project, without which an older program would trust the project file. Version 5 added the egress
// allow-list, which an older program would ignore, and virtiofs mounts, which it would mistake for
// copied directories. Version 6 added other architectures, which it would boot as amd64. Version 7
// added tools, localhost forwards and dev containers, which it would drop from the record.
// Version 8 added secrets, copies and throw-away VMs, which it would drop as well.
// Version 9 added the ports of services, which it would forward. Version 10 added coding agents,
// and the repository and the fetched work of a copy, which it would drop.
const recordVersion = 10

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
	Snapshots map[string]SnapshotSettings `json:"snapshots,omitempty"`
	// of the host's resolver, when the instance was made
	SearchDomains []string `json:"search_domains,omitempty"`
	// its time zone follows the host's; earlier releases left every guest in UTC
	HostZone bool `json:"host_zone,omitempty"`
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

// Interrupted reports whether the instance is incomplete, and was neither kept after a failure nor
// can be resumed. Such is a clone until its command has finished.
func (r *Record) Interrupted() bool { return !r.Complete && r.Request == nil && r.Failure == "" }

// Arch is the guest's architecture.
func (r *Record) Arch() arch.Arch { return arch.Of(r.Spec.VM.Architecture()) }

// With returns a copy with other hardware and shares, but the same ports.
func (r *Record) With(vm ccloudvm.VM, shares []ccloudvm.Share) *Record {
	other := *r
	vm.Ports = r.Spec.VM.Ports
	other.Spec.VM, other.Shares = vm, r.withImagePaths(shares)
	return &other
}

// Load reads an instance's record.
func (l Layout) Load(name string) (*Record, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	var r Record
	err := ReadJSON(l.File(name, RecordFile), &r)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if _, err := os.Stat(l.Dir(name)); err != nil {
			return nil, l.NotFound(name)
		}
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s has no record, so its creation was interrupted: delete it", name), Cause: err}
	case errors.Is(err, fs.ErrPermission):
		remedy := guest.Quote("sudo", "chown", "-hR", "--from=0", fmt.Sprint(os.Getuid(), ":", os.Getgid()), l.Dir(name))
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState,
			Text: fmt.Sprintf("you may not read the record of %s; if root has written it, run `%s`", name, remedy), Cause: err}
	case err != nil:
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState,
			Text: fmt.Sprintf("cannot read the record of %s (%v): repair %s, or delete the instance", name, err, l.File(name, RecordFile)), Cause: err}
	case r.Version > recordVersion:
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState,
			Text: fmt.Sprintf("%s was created by a newer ccloudvm (record version %d; this one supports %d): upgrade ccloudvm", name, r.Version, recordVersion)}
	}
	r.Name = name // which its directory has, also when a rename was interrupted
	return &r, nil
}

// Save writes a record in the oldest version that can hold it.
func (l Layout) Save(r *Record) error {
	switch p := r.Project; {
	case r.Agent() != nil || r.Copy != nil && (r.Copy.Collected != nil || len(r.Copy.Fetched) > 0 || r.Copy.Repository != ""):
		r.Version = 10
	case p != nil && len(p.ServicePorts) > 0:
		r.Version = 9
	case r.Throwaway != nil || r.Copy != nil || len(r.Secrets) > 0:
		r.Version = 8
	case r.Spec.Tools != nil || p != nil && (p.Localhost != nil || p.DevContainer != ""):
		r.Version = 7
	case r.Spec.VM.Architecture() != arch.AMD64:
		r.Version = 6
	case r.Spec.VM.Egress.Restricted() || r.UsesVirtiofs():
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
	if err := WriteJSON(l.File(r.Name, RecordFile), r); err != nil {
		return ccloudvm.HostError("cannot write the record of "+r.Name, err)
	}
	return nil
}

// SetMount adds a mount, or replaces the one with the same tag.
func (r *Record) SetMount(mount ccloudvm.Mount) {
	r.Spec.VM.Mounts = workload.MergeMounts(r.Spec.VM.Mounts, []ccloudvm.Mount{mount})
	r.Shares = r.withImagePaths(r.Shares)
}

// withImagePaths returns shares with the current host paths of Spec.Images. A migration may have
// changed them since the machine was started.
func (r *Record) withImagePaths(shares []ccloudvm.Share) []ccloudvm.Share {
	shares = slices.Clone(shares)
	for _, name := range r.Spec.Images {
		mount, found := r.ImageMount(name)
		for i := range shares {
			if found && shares[i].Tag == mount.Tag {
				shares[i].Path, shares[i].GuestPath = mount.Path, mount.GuestPath
			}
		}
	}
	return shares
}

// ImageMount returns the mount of one of Spec.Images.
func (r *Record) ImageMount(name string) (ccloudvm.Mount, bool) {
	for _, mount := range r.Spec.VM.Mounts {
		if mount.Tag == ccloudvm.ImageTag(name) {
			return mount, true
		}
	}
	return ccloudvm.Mount{}, false
}

// SharePorts is how many directories can be hot-plugged into a running machine. Each port slows the
// boot down.
const SharePorts = 4

// HardwareAddress returns the MAC address of the first network device. A guest is alone on that
// network, so all new instances use QEMU's default, and can resume from each other's RAM.
func (r *Record) HardwareAddress() string { return cmp.Or(r.MAC, "52:54:00:12:34:56") }

// ActiveSecrets returns all secrets of a sandbox. Other instances use only those for git.
func (r *Record) ActiveSecrets() []egress.Secret {
	if !r.Spec.VM.Egress.Restricted() {
		return slices.DeleteFunc(slices.Clone(r.Secrets), func(s egress.Secret) bool { return s.GitUser == "" })
	}
	return r.Secrets
}

// Bind adds or replaces secrets, and removes those without hosts. A name keeps its placeholder.
func (r *Record) Bind(secrets []egress.Secret) {
	for _, s := range secrets {
		s.Placeholder = "ccloudvm_placeholder_" + rand.Text()
		if at := slices.IndexFunc(r.Secrets, func(had egress.Secret) bool { return had.Name == s.Name }); at >= 0 {
			s.Placeholder, r.Secrets = r.Secrets[at].Placeholder, slices.Delete(slices.Clone(r.Secrets), at, at+1)
		}
		if len(s.Hosts) > 0 {
			r.Secrets = append(r.Secrets, s)
		}
	}
}

// SnapshotSettings are the parts of a record that are restored with a snapshot. Ports, mounts,
// drives and networks are not among them: they refer to the host as it is now.
type SnapshotSettings struct {
	CPUs   int  `json:"cpus"`
	MemMiB int  `json:"mem_mib"`
	Due    bool `json:"due,omitempty"`

	// Layer is a copy of the snapshot's disk that its forks share, once there has been one.
	Layer string `json:"layer,omitempty"`
	// Displaced marks a snapshot that was taken automatically before a restore. It may hold
	// unfetched work, so it blocks deleting the instance. Restoring it clears the mark.
	Displaced bool `json:"displaced,omitempty"`
}

// Apply gives a record the settings.
func (s SnapshotSettings) Apply(r *Record) {
	r.Spec.VM.CPUs, r.Spec.VM.MemMiB, r.Due = s.CPUs, s.MemMiB, s.Due
}

// IsVirtiofs reports whether virtiofsd serves a share.
func IsVirtiofs(s ccloudvm.Share) bool { return s.Backend == ccloudvm.BackendVirtiofs }

// UsesVirtiofs reports whether the machine has a virtiofs share, and so shared memory.
func (r *Record) UsesVirtiofs() bool { return slices.ContainsFunc(r.Shares, IsVirtiofs) }
