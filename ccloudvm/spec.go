package ccloudvm

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Spec is the first document of a workload file: which image to boot and which machine to boot it
// on. A zero field means "not said here": the parent's value, or the default, holds.
type Spec struct {
	// BaseImage names an image of the catalogue (debian-12). It can be built on this machine when
	// the download site is out of reach.
	BaseImage string `json:"base_image,omitempty"`
	// BaseImageURL is where the disk image is downloaded from (http, https or file); it wins over
	// BaseImage.
	BaseImageURL string `json:"base_image_url,omitempty"`
	// BaseImageDigest is the expected digest of the download, "sha256:HEX" or "sha512:HEX", or the
	// http or https URL of a list that has it, such as the site's SHA256SUMS.
	BaseImageDigest string `json:"base_image_digest,omitempty"`
	// BaseImageName is what people call the image ("Debian 12").
	BaseImageName string `json:"base_image_name,omitempty"`
	// Workload is the display name.
	Workload string `json:"workload,omitempty"`
	// Inherits refers to the parent workload: a name, a path or a URL.
	Inherits string `json:"inherits,omitempty"`
	// NeedsNestedVM asks for virtualisation inside the guest. Once an ancestor asks, all children
	// have it.
	NeedsNestedVM bool `json:"needs_nested_vm,omitempty"`
	// BIOS is a firmware file to boot with instead of QEMU's own: a path or a file, http or https
	// URI.
	BIOS string `json:"bios,omitempty"`
	// Packages are distribution packages the workload needs. They are baked into an image that is
	// built here, and installed by cloud-init into one that is downloaded.
	Packages []string `json:"packages,omitempty"`
	// Tools are installed with mise at the end of the set-up. An empty map installs only mise.
	Tools Tools `json:"tools,omitzero"`
	// Images are images for programs in the guest that run machines themselves. They are made on
	// the host and shown to the guest, read-only, as the mount [ImageTag] says.
	Images []string `json:"images,omitempty"`
	// Programs are names of programs that lie beside ccloudvm. The guest has copies of them in the
	// read-only mount [ProgramsTag].
	Programs []string `json:"programs,omitempty"`
	// PerInstance are commands that each instance runs once for itself, as root, when all else is
	// set up. All else may come from an instance that was there before.
	PerInstance []Command `json:"per_instance,omitempty" like:"{task: The server runs, run: systemctl enable --now server}"`
	// PerBoot are commands that run as root at the end of a creation, and of each start that boots
	// the instance. They can wait until its services are ready.
	PerBoot []Command `json:"per_boot,omitempty" like:"{task: The server answers, run: wait-for-server}"`
	// CacheIgnore lists mounts, by tag or by path in the guest, whose contents do not decide
	// whether a cached set-up can be reused.
	CacheIgnore []string `json:"cache_ignore,omitempty"`
	// VM is the machine.
	VM VM `json:"vm"`
}

// Tools has a version, or the prefix of one, for each name of a tool that mise knows.
type Tools map[string]string

// List returns the tools as sorted NAME@VERSION words.
func (t Tools) List() (words []string) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		words = append(words, name+"@"+t[name])
	}
	return words
}

// Command is a part of a set-up.
type Command struct {
	// Task is what people call it; empty: the first line of Run.
	Task string `json:"task,omitempty"`
	// Run is for a shell, which has the instance's name and address as CCLOUDVM_NAME and
	// CCLOUDVM_ADDRESS.
	Run string `json:"run"`
}

// IsDigestList tells whether a digest of a spec is the URL of a list of digests.
func IsDigestList(digest string) bool {
	return strings.HasPrefix(digest, "https://") || strings.HasPrefix(digest, "http://")
}

// VM is the machine a workload runs on.
type VM struct {
	// Arch is amd64 or arm64. Files default to the host's; see [VM.Architecture] for loaded specs.
	Arch string `json:"arch,omitempty"`

	MemMiB  int     `json:"mem_mib,omitempty"`
	CPUs    int     `json:"cpus,omitempty"`
	DiskGiB int     `json:"disk_gib,omitempty"`
	Ports   []Port  `json:"ports,omitempty" like:"{host: 8080, guest: 80}"`
	Mounts  []Mount `json:"mounts,omitempty" like:"{tag: src, path: /home/me/src}"`
	Drives  []Drive `json:"drives,omitempty" like:"{path: /dev/sdb, format: raw}"`
	// names of networks that it shares with other instances of the user
	Networks []string `json:"networks,omitempty"`
	// TCP port on the host's loopback with the guest's second serial line; 0: none
	QEMUPort int `json:"qemuport,omitempty"`
	// address on the host that ports are bound to; empty: an own 127.x.y.z
	HostIP string `json:"host_ip,omitempty"`
	// AutoPorts forwards each port that the guest listens on. Workloads default to true; it is nil
	// in instances that are older than the feature.
	AutoPorts *bool `json:"auto_ports,omitempty"`
	// Egress limits what the guest can connect to.
	Egress Egress `json:"egress,omitempty" single:"true" null:"refused" want:"none, any or a list of hosts"`
}

// Architecture returns the architecture of a loaded or stored spec, which may omit amd64.
func (vm VM) Architecture() string { return cmp.Or(vm.Arch, arch.AMD64) }

// Egress is an allow-list of hosts (package egress), or one of the two keywords below. An empty one
// is unset, and allows everything.
type Egress []string

const (
	EgressNone = "none" // allows nothing
	EgressAny  = "any"  // allows everything, and overrides an inherited list
)

// Restricted reports whether the guest can connect only through the filtering proxy.
func (e Egress) Restricted() bool { return len(e) > 1 || len(e) == 1 && e[0] != EgressAny }

// Or returns e, or other if e is unset.
func (e Egress) Or(other Egress) Egress {
	if len(e) == 0 {
		return other
	}
	return e
}

// String returns the list as --egress accepts it.
func (e Egress) String() string { return cmp.Or(strings.Join(e, ","), EgressAny) }

// ForwardsAutomatically reports whether AutoPorts is on.
func (vm VM) ForwardsAutomatically() bool { return vm.AutoPorts != nil && *vm.AutoPorts }

// Port forwards a port of the host to a port of the guest.
type Port struct {
	Host     int    `json:"host"`
	Guest    int    `json:"guest"`
	HostIP   string `json:"host_ip,omitempty"`  // address of the host; empty: the instance's
	Protocol string `json:"protocol,omitempty"` // UDP, or empty for TCP
	// NextFree gives a new instance or a clone the first free host port from Host upwards.
	NextFree bool `json:"next_free,omitempty"`
}

// The protocols of a forward.
const (
	TCP = "tcp"
	UDP = "udp"
)

// IsSSH reports whether the forward reaches the guest's SSH server.
func (p Port) IsSSH() bool { return p.Guest == SSHPort && p.Protocol == "" }

// Mount shares a directory of the host with the guest.
type Mount struct {
	// Tag names the share inside the guest.
	Tag string `json:"tag"`
	// SecurityModel is how the owner and mode of files are kept by 9p: none, mapped-xattr,
	// mapped-file or passthrough (needs root). Empty: none, the one that works for an ordinary user
	// and keeps files readable on the host.
	SecurityModel string `json:"security_model,omitempty"`
	// Path is the directory, absolute.
	Path string `json:"path"`
	// GuestPath is where the guest has it. Empty: at Path.
	GuestPath string `json:"guest_path,omitempty"`
	// ReadOnly keeps the guest from changing it.
	ReadOnly bool `json:"read_only,omitempty"`
	// Virtiofs asks for [BackendVirtiofs]. A host that cannot run virtiofsd uses 9p instead.
	Virtiofs bool `json:"virtiofs,omitempty"`
}

// InGuest is where the guest has the directory.
func (m Mount) InGuest() string { return cmp.Or(m.GuestPath, m.Path) }

// ImageTiny is the image that a workload's images may name.
const ImageTiny = "tiny"

// PathTag is the prefix of the tags of mounts for which the user chose none.
const PathTag = "path-"

// ProgramsTag is the tag of the mount with [Spec.Programs].
const ProgramsTag = "programs"

// ImageTag is the tag of the mount with an image of [Spec.Images].
func ImageTag(name string) string { return "image-" + name }

// Drive attaches a file or block device of the host to the guest as a further disk.
type Drive struct {
	Path    string `json:"path"`
	Format  string `json:"format"`            // raw, qcow2, …
	Options string `json:"options,omitempty"` // further options of QEMU's -drive, comma-separated
}

// SSHPort is the guest's port that every instance forwards, and DefaultSSHHostPort where it is
// found on the instance's address unless the workload says otherwise. Port 22 itself is not for
// ordinary users to bind.
const (
	SSHPort            = 22
	DefaultSSHHostPort = 10022
)

// The machine a workload gets when no document of its chain says otherwise.
const (
	DefaultMemMiB  = 1024
	DefaultCPUs    = 1
	DefaultDiskGiB = 60
)
