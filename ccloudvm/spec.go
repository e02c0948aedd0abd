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
	// `debian-12` or `debian-13`, which can be built on the host if the download site is
	// unreachable; debian-12 by default
	BaseImage string `json:"base_image,omitempty"`
	// the `http`, `https` or `file` URL of a disk image, which overrides `base_image`
	BaseImageURL string `json:"base_image_url,omitempty"`
	// `sha256:HEX` or `sha512:HEX` of the published file, or the URL of a checksum list such as
	// SHA256SUMS
	BaseImageDigest string `json:"base_image_digest,omitempty"`
	// the image's display name; `base_image` by default
	BaseImageName string `json:"base_image_name,omitempty"`
	// the workload's display name
	Workload string `json:"workload,omitempty"`
	// the parent workload, as a name, a path or a URL; by default `debian-12` in `ccloudvm.yaml`,
	// otherwise none
	Inherits string `json:"inherits,omitempty"`
	// the guest cannot do without nested KVM; a child workload cannot turn this off
	NeedsNestedVM bool `json:"needs_nested_vm,omitempty"`
	// path or URL of a firmware file; QEMU's own by default
	BIOS string `json:"bios,omitempty"`
	// distribution packages to install
	//
	// They are baked into an image that is built here, and installed by cloud-init into one that is
	// downloaded.
	Packages []string `json:"packages,omitempty"`
	// languages and tools that mise installs at the end of the set-up, with their versions, such as
	// `{node: "24", go: "1.26"}`; an empty map installs only mise
	Tools Tools `json:"tools,omitzero"`
	// `[tiny]` gives the guest an image for nested VMs, in the read-only mount `image-tiny`
	Images []string `json:"images,omitempty"`
	// names of programs in ccloudvm's directory, which are copied to the read-only mount `programs`
	Programs []string `json:"programs,omitempty"`
	// commands that run as root after the set-up, once in every VM and clone; they are never cached
	PerInstance []Command `json:"per_instance,omitempty" like:"{task: The server runs, run: systemctl enable --now server}"`
	// commands that run as root at the end of `create`, and of each `start` that boots the VM; they
	// have the same keys as `per_instance`
	PerBoot []Command `json:"per_boot,omitempty" like:"{task: The server answers, run: wait-for-server}"`
	// commands that run as root in each fork, which continues from the memory of another VM; they
	// have the same keys as `per_instance`
	PerFork []Command `json:"per_fork,omitempty" like:"{task: New session keys, run: rotate-keys}"`
	// tags or guest paths of mounts whose contents do not invalidate a cached set-up
	CacheIgnore []string `json:"cache_ignore,omitempty"`
	// the VM's size, ports, mounts and networks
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
	// the name to show while it runs; the first line of `run` by default
	Task string `json:"task,omitempty"`
	// a shell command, which gets the VM's name and address as `$CCLOUDVM_NAME` and
	// `$CCLOUDVM_ADDRESS`; required
	Run string `json:"run"`
}

// IsDigestList tells whether a digest of a spec is the URL of a list of digests.
func IsDigestList(digest string) bool {
	return strings.HasPrefix(digest, "https://") || strings.HasPrefix(digest, "http://")
}

// VM is the machine a workload runs on.
type VM struct {
	// `amd64` or `arm64`, if the workload needs that architecture; `--arch` or the host's by
	// default
	//
	// For loaded specs, see [VM.Architecture].
	Arch string `json:"arch,omitempty"`

	// memory in MiB, at least 128; 1024 by default
	MemMiB int `json:"mem_mib,omitempty"`
	// number of CPUs, up to 255; 1 by default
	CPUs int `json:"cpus,omitempty"`
	// size of the disk in GiB; the workload `debian-12` sets 16; 60 by default
	DiskGiB int `json:"disk_gib,omitempty"`
	// ports that are forwarded from the host to the guest
	Ports []Port `json:"ports,omitempty" like:"{host: 8080, guest: 80}"`
	// folders of the host that are shared with the guest
	Mounts []Mount `json:"mounts,omitempty" like:"{tag: src, path: /home/me/src}"`
	// files or block devices of the host that become further disks
	Drives []Drive `json:"drives,omitempty" like:"{path: /dev/sdb, format: raw}"`
	// names of up to 8 networks that it shares with your other VMs
	Networks []string `json:"networks,omitempty"`
	// a TCP port on the host's localhost for the guest's second serial line
	QEMUPort int `json:"qemuport,omitempty"`
	// the host's IPv4 address that forwarded ports listen on; the VM's own 127.x.y.z by default
	HostIP string `json:"host_ip,omitempty"`
	// forwards each port that the guest listens on; true by default
	//
	// It is nil in instances that are older than the feature.
	AutoPorts *bool `json:"auto_ports,omitempty"`
	// the hosts that the guest may connect to, or `none` or `any`; it replaces an inherited list;
	// any by default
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

// Restricted reports whether the guest can connect only to listed hosts.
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
	// the port on the host; required
	Host int `json:"host"`
	// the port in the guest; required
	Guest int `json:"guest"`
	// the host's address that it listens on; `vm.host_ip` by default
	HostIP string `json:"host_ip,omitempty"`
	// `tcp` or `udp`; tcp by default
	//
	// After loading, it is empty for TCP.
	Protocol string `json:"protocol,omitempty"`
	// with `host_ip`, each new VM or clone gets the first free port from `host` upwards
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
	// the mount's name in the guest and in templates; derived from the paths by default
	Tag string `json:"tag"`
	// how 9p stores owners and modes: `none`, which keeps files readable on the host,
	// `mapped-xattr`, `mapped-file`, or `passthrough`, which needs root; `none` by default
	SecurityModel string `json:"security_model,omitempty"`
	// the host's directory, absolute or relative to the file; required
	//
	// After loading, it is absolute.
	Path string `json:"path"`
	// where the guest mounts it; the host's path by default
	GuestPath string `json:"guest_path,omitempty"`
	// the guest cannot change it
	ReadOnly bool `json:"read_only,omitempty"`
	// uses virtiofs, which is faster than 9p; a host that cannot run virtiofsd still uses 9p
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

// RunsVMs reports whether the workload starts VMs inside the guest.
func (s Spec) RunsVMs() bool { return s.NeedsNestedVM || len(s.Images) > 0 }

// ImageTag is the tag of the mount with an image of [Spec.Images].
func ImageTag(name string) string { return "image-" + name }

// Drive attaches a file or block device of the host to the guest as a further disk.
type Drive struct {
	// a disk image or block device, absolute or relative to the file; required
	Path string `json:"path"`
	// its format, such as `raw` or `qcow2`; required
	Format string `json:"format"`
	// further options of QEMU's `-drive`, separated by commas
	Options string `json:"options,omitempty"`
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
