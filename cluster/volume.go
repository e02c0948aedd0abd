package cluster

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Volume is storage that outlives instances. A local volume is on one node from the moment its
// first instance is placed there. All nodes reach one in shared storage.
type Volume struct {
	ID string `json:"id"`
	// unique among the tenant's volumes; empty if it was made with its instance
	Name   string      `json:"name,omitempty"`
	Tenant string      `json:"tenant"`
	State  VolumeState `json:"state"`
	// empty until its first instance decides
	Content VolumeContent `json:"content,omitempty"`
	// empty is StorageLocal, or undecided as long as Content is
	Storage Storage `json:"storage,omitempty"`
	// in shared storage: grows with each instance that gets the volume, and with each node that the
	// instance is placed on, unless a sharer may be running; of a local volume: grows with each
	// move
	Token    uint64        `json:"token,omitempty"`
	SizeMiB  int64         `json:"size_mib"`
	Image    *ImageContent `json:"image,omitempty"`  // that it began as a copy of
	Source   string        `json:"source,omitempty"` // id of the volume that it began as a copy of
	Node     string        `json:"node,omitempty"`
	Made     bool          `json:"made,omitempty"` // it has existed, so nobody may make it again
	Instance string        `json:"instance,omitempty"`
	Place    VolumePlace   `json:"place,omitzero"` // in Instance
	// the mounts after Instance and Place, if all are shared; see Mounts. The pointer keeps volumes
	// comparable.
	MoreMounts *[]VolumeMount `json:"more_mounts,omitempty"`
	// id and project of the service that last used it; they outlive that service
	Service string `json:"service,omitempty"`
	Project string `json:"project,omitempty"`
	// the project that created it or took it over, and may delete it
	Owner string `json:"owner,omitempty"`
	// the directory of Owner on its user's machine, if that is a Compose project
	Directory string `json:"directory,omitempty"`
	// the path on that machine that the volume stands for, if the project mounts one
	Folder VolumeFolder `json:"folder,omitzero"`
	// where it was mounted before it was last detached
	LastTarget string `json:"last_target,omitempty"`
	// how deleted services had it; see Remembered
	LastMounts *[]LastMount `json:"last_mounts,omitempty"`
	// of the last change while Instance ran; orders and reports carry it, so that late ones are
	// recognised
	Revision  uint64    `json:"revision,omitempty"`
	Ephemeral bool      `json:"ephemeral,omitempty"` // goes with its instance
	Reason    string    `json:"reason,omitempty"`
	Created   time.Time `json:"created"`
	// SizeMiB before a user grew the volume; a service matches its entries to disks by this size
	DeclaredMiB int64 `json:"declared_mib,omitempty"`
	// Token when a conversion last decided Storage; it orders the conversions that nodes remember
	Converted uint64 `json:"converted,omitempty"`
	// of a disk's operating system, or of a file system's last user; may be empty
	Architecture Architecture `json:"architecture,omitempty"`

	Lineage   string `json:"lineage,omitempty"`   // see LineageID
	Restoring string `json:"restoring,omitempty"` // id of the unfinished Restore that replaces its data
	Arriving  string `json:"arriving,omitempty"`  // see Instance.Arriving
	Growing   bool   `json:"growing,omitempty"`   // its disk is still smaller than SizeMiB
	NoBackup  bool   `json:"no_backup,omitempty"` // backups leave it out
	Purge     bool   `json:"purge,omitempty"`     // deleting: its data is erased, not kept as a Deletion
}

// MaxFolderPath bounds VolumeFolder.Path, in bytes.
const MaxFolderPath = 1024

// VolumeFolder is the path on a user's machine that a volume replaces. Only clients interpret it.
type VolumeFolder struct {
	Path string `json:"path" maxLength:"1024" doc:"absolute, on the user's machine"`
	File bool   `json:"file,omitempty" doc:"the path is a file, which the volume has under its base name"`
	Hash string `json:"hash,omitempty" maxLength:"64" doc:"of the path's content when it was last copied"`

	Granted bool `json:"granted,omitempty" doc:"a granted directory has taken the place of the volume, whose data may be outdated"`
}

// Storage is what keeps a volume.
type Storage string

// Storages.
const (
	StorageLocal Storage = "local" // its node
	StorageCeph  Storage = "ceph"  // a Ceph cluster that all nodes reach
)

// Check adds a problem if the storage does not exist. Empty leaves the choice to the cluster.
func (s Storage) Check(field string, problems *Problems) {
	problems.AddIf(s != "" && s != StorageLocal && s != StorageCeph, field, "%q is not a storage backend; use %s or %s, or omit it", s, StorageLocal, StorageCeph)
}

// Keeps says whether a storage can keep volumes with a content.
//
// Deprecated: Every storage keeps every content.
func (s Storage) Keeps(VolumeContent) bool { return true }

// Shared reports whether the volume is in shared storage, which all nodes reach. Such a volume has
// no Node. For volumes that instances share, see VolumePlace.Shared.
func (v Volume) Shared() bool { return v.Storage == StorageCeph }

// CephFiles reports whether the volume is a file system in Ceph, which one node mounts at a time.
func (v Volume) CephFiles() bool { return v.Shared() && v.Content == ContentFiles }

// Stays reports whether the volume must not be created on another node: it may already exist on its
// node, or its source is there.
func (v Volume) Stays() bool { return !v.Shared() && (v.Made || v.Revision > 0 || v.Source != "") }

// VolumePlace says where an instance finds a volume.
type VolumePlace struct {
	Number   int    `json:"number"`           // among the instance's volumes, in their order
	Target   string `json:"target,omitempty"` // absolute path, of a file system
	ReadOnly bool   `json:"read_only,omitempty"`
	Subpath  string `json:"subpath,omitempty"` // see VolumeSpec
	Shared   bool   `json:"shared,omitempty"`  // see VolumeSpec
}

// VolumeContent says how instances use a volume.
type VolumeContent string

// Contents of volumes. Containers cannot use a disk, and VMs cannot use a file system, because
// nodes share files with the former and blocks with the latter.
const (
	ContentDisk  VolumeContent = "disk"       // of VMs
	ContentFiles VolumeContent = "filesystem" // of containers and processes
)

// ContentFor is what instances of a kind need.
func ContentFor(kind Kind) VolumeContent {
	if kind == KindVM {
		return ContentDisk
	}
	return ContentFiles
}

// VolumeContent is the content of a volume that begins as a copy of the image; empty if no volume
// can.
func (f ImageFormat) VolumeContent() VolumeContent {
	switch f {
	case FormatQcow2, FormatRaw:
		return ContentDisk
	case FormatTar:
		return ContentFiles
	}
	return ""
}

// VolumeState is the state of a volume.
type VolumeState string

// States of a volume.
const (
	VolumeCreating  VolumeState = "creating"  // its node is copying the initial content
	VolumeAvailable VolumeState = "available" // no instance has it
	VolumeAttaching VolumeState = "attaching" // its node is attaching it to a running instance
	VolumeAttached  VolumeState = "attached"  // an instance has it, running or not
	VolumeDetaching VolumeState = "detaching" // its node is detaching it from a running instance
	VolumeDeleting  VolumeState = "deleting"  // being deleted
	VolumeFailed    VolumeState = "failed"    // it could not be made; Reason says why
	VolumeLost      VolumeState = "lost"      // its node was marked as lost, or has left
	// the node does not have the volume; never stored
	VolumeGone VolumeState = "gone"
)

// VolumeStates lists all states in the order of a volume's life.
func VolumeStates() []VolumeState {
	return []VolumeState{VolumeCreating, VolumeAvailable, VolumeAttaching, VolumeAttached, VolumeDetaching, VolumeDeleting, VolumeFailed, VolumeLost, VolumeGone}
}

// volumeTransitions says which state may follow which. docs/use/volumes.md shows the table, and a
// test compares the two.
var volumeTransitions = map[VolumeState][]VolumeState{
	VolumeCreating:  {VolumeAvailable, VolumeFailed, VolumeDeleting, VolumeLost},
	VolumeAvailable: {VolumeAttaching, VolumeAttached, VolumeDeleting, VolumeLost},
	VolumeAttaching: {VolumeAttached, VolumeDetaching, VolumeAvailable, VolumeDeleting, VolumeLost},
	VolumeAttached:  {VolumeDetaching, VolumeAvailable, VolumeCreating, VolumeDeleting, VolumeLost},
	VolumeDetaching: {VolumeAvailable, VolumeAttached, VolumeDeleting, VolumeLost},
	VolumeDeleting:  {VolumeGone},
	VolumeFailed:    {VolumeDeleting},
	VolumeLost:      {VolumeAvailable, VolumeAttached, VolumeDeleting},
}

// May says whether a volume may go from state s to next. It may always stay in s.
func (s VolumeState) May(next VolumeState) bool {
	return s == next || slices.Contains(volumeTransitions[s], next)
}

// Changing says whether the state waits for a node to change a running instance.
func (s VolumeState) Changing() bool { return s == VolumeAttaching || s == VolumeDetaching }

// Next lists the states that may follow s.
func (s VolumeState) Next() []VolumeState { return slices.Clone(volumeTransitions[s]) }

// VolumeSpec is a volume of each instance of a workload: an existing one, or a new one for each
// instance.
type VolumeSpec struct {
	// name or id of an existing volume; without it, each instance gets a new one
	Volume string `json:"volume,omitempty"`
	// size of a new volume, in MiB
	SizeMiB int64 `json:"size_mib,omitempty"`
	// an uploaded image that a new volume begins as a copy of
	Image string `json:"image,omitempty"`
	// container, process: the absolute path at which it is mounted
	Target string `json:"target,omitempty"`
	// the instance cannot write to it
	ReadOnly bool `json:"read_only,omitempty"`
	// a new volume is deleted with its instance
	Ephemeral bool `json:"ephemeral,omitempty"`
	// where a new volume is stored: `local` or `ceph`; the cluster's choice by default
	Storage Storage `json:"storage,omitempty"`
	// name or id of one of the tenant's volumes that a new volume is copied from
	CopyOf string `json:"copy_of,omitempty"`
	// container, process: other instances may mount the existing volume at the same time, if they
	// all set this
	Shared bool `json:"shared,omitempty"`
	// container, process: the file or directory in the volume that appears at `target`; its root by
	// default
	Subpath string `json:"subpath,omitempty"`
}

// Bounds of volumes.
const (
	MaxVolumeMiB          = 64 << 20
	MaxVolumesPerInstance = 16 // of a VM, which has a port for each
	MaxMountsPerInstance  = 64 // of a container or process
)

// MaxVolumes bounds the volumes of an instance of a kind.
func MaxVolumes(kind Kind) int {
	if kind == KindVM {
		return MaxVolumesPerInstance
	}
	return MaxMountsPerInstance
}

func (s WorkloadSpec) validateVolumes(problems *Problems) {
	if len(s.Volumes) > MaxVolumes(s.Kind) {
		problems.Add("volumes", "must be at most %d", MaxVolumes(s.Kind))
		return
	}
	for i, v := range s.Volumes {
		v.validate(fmt.Sprintf("volumes[%d].", i), s.Kind, problems)
		if slices.ContainsFunc(s.Volumes[:i], func(o VolumeSpec) bool { return o.Target != "" && o.Target == v.Target }) {
			problems.Add(fmt.Sprintf("volumes[%d].target", i), "%q is the target of another volume", v.Target)
		}
		if slices.ContainsFunc(s.Volumes[:i], func(o VolumeSpec) bool { return o.Volume != "" && o.Volume == v.Volume && o.Shared != v.Shared }) {
			problems.Add(fmt.Sprintf("volumes[%d].shared", i), "volume %.64q is listed twice; set shared: true in each of its entries", v.Volume)
		}
	}
}

func (v VolumeSpec) validate(at string, kind Kind, problems *Problems) {
	switch {
	case v.Volume != "" && (v.SizeMiB != 0 || v.Image != "" || v.CopyOf != "" || v.Ephemeral || v.Storage != ""):
		problems.Add(at+"volume", "names an existing volume; remove size_mib, image, copy_of, storage and ephemeral")
	case v.Image != "" && v.CopyOf != "":
		problems.Add(at+"copy_of", "a volume can be copied from an image or from a volume, not both")
	case v.Volume == "" && v.SizeMiB == 0 && v.Image == "" && v.CopyOf == "":
		problems.Add(at+"size_mib", "is required unless volume, image or copy_of is given")
	case v.SizeMiB < 0 || v.SizeMiB > MaxVolumeMiB:
		problems.Add(at+"size_mib", "must be from 1 to %d", MaxVolumeMiB)
	}
	const maxRef = 64 // characters of a name or id in the API
	problems.AddIf(len(v.Volume) > maxRef, at+"volume", "is too long for the name or id of a volume")
	problems.AddIf(len(v.CopyOf) > maxRef, at+"copy_of", "is too long for the name or id of a volume")
	problems.AddIf(len(v.Image) > maxRef, at+"image", "is too long for the name or id of an image")
	v.Storage.Check(at+"storage", problems)
	problems.AddIf(v.Shared && v.Volume == "", at+"shared", "needs an existing volume; create one, and name it with `volume:`")
	v.Place(0).Check(at, kind, problems)
}

var targetPath = lazyregexp.New(`^/[^\x00-\x1f:,]{1,254}$`)

func validSubpath(name string) bool {
	return cleanPath("/"+name) && len(name) <= maxFileTarget && !strings.ContainsFunc(name, unicode.IsControl) &&
		!slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool { return len(part) > maxFileName })
}

// Check adds a problem if instances of a kind cannot have a volume at the target.
func (p VolumePlace) Check(at string, kind Kind, problems *Problems) {
	if ContentFor(kind) == ContentDisk {
		problems.AddIf(p.Target != "", at+"target", "is for containers and processes; a VM sees a disk, which it mounts itself")
		problems.AddIf(p.Subpath != "", at+"subpath", "is for containers and processes; a VM sees the whole disk")
		problems.AddIf(p.Shared, at+"shared", "is for containers and processes; VMs cannot share a disk")
		return
	}
	problems.AddIf(p.Subpath != "" && !validSubpath(p.Subpath), at+"subpath",
		"%.100q is not a path inside the volume; write it like conf/app, without . or .. and without a / at either end, in at most %d bytes", p.Subpath, maxFileTarget)
	switch {
	case p.Target == "":
		problems.Add(at+"target", "is missing: the absolute path at which the %s mounts it", kind)
	case !targetPath.MatchString(p.Target) || !targetPath.MatchString(path.Clean(p.Target)):
		problems.Add(at+"target", "%q is not an absolute path below /, such as /data, without colons and commas", p.Target)
	case path.Clean(p.Target) != p.Target:
		problems.Add(at+"target", "%q is an absolute path, but not normalized; write %s", p.Target, path.Clean(p.Target))
	case slices.ContainsFunc([]string{"/proc", "/sys", "/dev"}, func(own string) bool { return p.Target == own || strings.HasPrefix(p.Target, own+"/") }):
		problems.Add(at+"target", "%q is reserved for the system", p.Target)
	}
}

// VolumesOf yields the volumes that are made with the batch's instance i.
func (b Batch) VolumesOf(i int) iter.Seq[Volume] {
	return func(yield func(Volume) bool) {
		for k, v := range b.Volumes {
			seed := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte("volume/"+b.ID), uint64(i)), uint64(k))
			v.ID, v.Instance = derivedID(sha256.Sum256(seed)), b.InstanceID(i)
			if !yield(v) {
				return
			}
		}
	}
}
