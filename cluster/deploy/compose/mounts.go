package compose

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
)

// The sizes of volumes for which the files give none.
const (
	VolumeMiB     = 1024      // of a local one; it counts against quotas, but is not a limit
	CephVolumeMiB = 100 << 10 // a hard limit, of which only the written part takes space
)

// Notes about mounted paths.
const (
	uploadedFromOutside = "outside the project's directory, and uploaded to the cluster"
	becomesVolume       = "replaced by a volume in the cluster, which starts empty; what services write there does not reach this machine"
	copiedFolder        = "copied into a volume; up, run, start, restart and exec send your edits, `ciao compose watch` sends them as you save, and only the code that run and exec write comes back"
	fileCopiedOnce      = "copied into a volume once; your later edits do not reach the services, and what they write does not reach this machine"
	notUploaded         = "not uploaded, and replaced by a volume that starts empty"
	UploadCopiedOnce    = "copied into a volume once; later edits of these files do not reach the services (mount with :ro if they should)"
	nestedVolume        = "also shown in the mounted folder around it, so the services that mount either run on one node"
	copiedFile          = "copied at each up, and read-only in the container; if a service must write to such a file, mount its folder"
)

func (s *service) mounts() {
	s.recordMountSources()
	for _, entry := range s.Tmpfs {
		target, options, _ := strings.Cut(entry, ":")
		s.addTmpfs(s.tmpfs(target, options), s.key.at("tmpfs", target))
	}
	for _, from := range s.VolumesFrom {
		if strings.HasPrefix(from, types.ContainerPrefix) {
			s.refuse("volumes_from.container", "names a container outside the project; mount its volume by name, as an external one")
		}
	}
	for _, m := range s.t.mounts[s.Name] {
		switch m.Type {
		case types.VolumeTypeVolume:
			s.volume(m)
		case types.VolumeTypeBind:
			s.bind(m)
		case mountGranted:
			s.hostMount(m)
		case mountDevice: // :ro does not keep a container from writing to a device
			s.device(m.key, m.onNode, m.Target, false)
		case mountUndecided:
		case types.VolumeTypeTmpfs:
			options := cmp.Or(m.Tmpfs, &types.ServiceVolumeTmpfs{})
			tmpfs := cluster.Tmpfs{Target: m.Target, SizeMiB: mib(options.Size)}
			if options.Mode != 0 {
				tmpfs.Mode = fmt.Sprintf("%04o", options.Mode&0o7777)
			}
			if s.addTmpfs(tmpfs, m.key); m.ReadOnly {
				s.t.note(m.key, m.Target, "a tmpfs is always writable")
			}
		default:
			s.t.refuse(m.key, "mounts of type %.40q are not available; use volume, bind or tmpfs", m.Type)
		}
	}
}

// tmpfs reads the options of mount(8) that a tmpfs entry may have.
func (s *service) tmpfs(target, options string) cluster.Tmpfs {
	tmpfs := cluster.Tmpfs{Target: path.Clean(target)}
	for option := range strings.SplitSeq(options, ",") {
		var err error
		switch name, value, _ := strings.Cut(option, "="); name {
		case "", "rw", "nosuid", "nodev", "noatime", "relatime":
		case "exec", "noexec":
			tmpfs.Exec = name == "exec"
		case "mode":
			tmpfs.Mode = value
		case "uid":
			tmpfs.UID, err = strconv.Atoi(value)
		case "gid":
			tmpfs.GID, err = strconv.Atoi(value)
		case "size":
			var size types.UnitBytes
			err = size.DecodeMapstructure(value)
			tmpfs.SizeMiB = mib(size)
		default:
			err = strconv.ErrSyntax
		}
		if err != nil {
			s.t.refuse(s.key.at("tmpfs", target), "%.40q is not supported; use options like size=64m, mode=1777, uid=1000, gid=1000 and exec", option)
		}
	}
	return tmpfs
}

func (s *service) addTmpfs(tmpfs cluster.Tmpfs, k key) {
	s.from("tmpfs", len(s.spec.Tmpfs), k)
	s.spec.Tmpfs = append(s.spec.Tmpfs, tmpfs)
}

// attach adds a mount as an entry of the workload's volumes.
func (s *service) attach(m *mount, v cluster.VolumeSpec) {
	v.Target, v.ReadOnly, v.Subpath = m.Target, m.ReadOnly, m.subpath
	s.from("volumes", len(s.spec.Volumes), m.key)
	s.spec.Volumes = append(s.spec.Volumes, v)
}

// declare adds a volume to the manifest, unless it is there.
func (t *translator) declare(v config.Volume, at key) {
	if t.use("manifest", v.Name) {
		t.out.Files.AddVolume(v, func(string) string { return t.locate(at).String() })
	}
}

func (s *service) volume(m *mount) {
	t, store := s.t, m.store
	switch {
	case store == nil:
		t.undefined(m.key, "volumes", m.Source, sorted(t.Volumes))
		return
	case store.private:
		s.attach(m, cluster.VolumeSpec{SizeMiB: VolumeMiB})
		return
	case store.volume == "":
		t.declare(config.Volume{Name: store.name, SizeMiB: VolumeMiB, DefaultSize: true}, m.key)
		s.attach(m, cluster.VolumeSpec{Volume: store.name, Shared: true})
		return
	}
	v, at := t.Volumes[m.Source], key{"volumes", m.Source}
	anyProject := bool(v.External) || v.Name != t.Name+"_"+m.Source
	s.attach(m, cluster.VolumeSpec{Volume: store.name, Shared: store.users > 1 || anyProject})
	if !t.use("volumes", m.Source) {
		return
	}
	var x struct {
		SizeMiB *int64          `yaml:"size_mib"`
		Backup  *bool           `yaml:"backup"`
		Storage cluster.Storage `yaml:"storage"`
	}
	switch t.decodeExtension(at, v.Extensions, &x); {
	case bool(v.External):
		t.needs("volume", store.name, at)
		if x.Storage != "" {
			t.warn(at.at("x-ciao", "storage"), "has no effect on an external volume; `ciao move --volume %s --storage %.20s` converts it", store.name, x.Storage)
		}
	case cmp.Or(v.Driver, "local") != "local":
		t.refuse(at.at("driver"), "volume drivers are not available; remove driver and driver_opts to get a plain volume")
	case len(v.DriverOpts) > 0:
		t.refuse(at.at("driver_opts"), "nodes do not mount other file systems for a tenant; remove driver_opts to get a plain volume, or ask an operator to mount and grant it, and mount that path")
	case x.SizeMiB != nil && (*x.SizeMiB < 1 || *x.SizeMiB > cluster.MaxVolumeMiB):
		t.refuse(at.at("x-ciao", "size_mib"), "must be from 1 to %d", cluster.MaxVolumeMiB)
	case x.Storage != "" && x.Storage != cluster.StorageLocal && x.Storage != cluster.StorageCeph:
		t.refuse(at.at("x-ciao", "storage"), "%.40q is not a storage backend; use local or ceph, or omit it", x.Storage)
	default:
		size := int64(VolumeMiB)
		if x.Storage == cluster.StorageCeph {
			size = CephVolumeMiB
		}
		t.declare(config.Volume{
			Name: store.name, SizeMiB: *cmp.Or(x.SizeMiB, &size), DefaultSize: x.SizeMiB == nil,
			Storage: x.Storage, AnyProject: anyProject, Backup: x.Backup,
		}, at)
	}
}

func (s *service) bind(m *mount) {
	t, host, name := s.t, s.t.inspect(m.Source), s.t.hostName(m.Source)
	t.out.MountsPaths = true
	switch source := filepath.ToSlash(m.Source); {
	case source == "/dev/null":
		s.addFile(m.Target, nil, "", m.key)
	case m.Target == source && slices.Contains([]string{"/dev/shm", "/dev/urandom", "/dev/random"}, source):
		t.note(m.key, name, "not mounted; each container has its own")
	case source == "/dev/shm" && !m.ReadOnly:
		s.addTmpfs(cluster.Tmpfs{Target: path.Clean(m.Target)}, m.key)
		t.note(m.key, name, "replaced by a tmpfs of the container, with half of its memory limit")
	case source == "/run/udev" && m.ReadOnly:
		t.note(m.key, name, "not mounted, so programs cannot discover devices through udev; give them the device's path")
	case host.err != nil:
		t.refuse(m.key, "%s%s", host.err, s.orGrant(m))
	case isTimeZone(m.Source) && host.kind != regularFile:
		t.note(m.key, name, "not mounted, because this machine has no such file; set TZ to choose a time zone")
	case host.kind == absent && m.Bind != nil && !bool(m.Bind.CreateHostPath) && t.upload != nil:
		t.refuse(m.key, "%s%s", &machine.MissingError{Name: machine.NameIn(t.upload.Dir(), m.Source)}, s.orGrant(m))
	case host.kind == absent && m.Bind != nil && !bool(m.Bind.CreateHostPath):
		t.refuse(m.key, "%s does not exist; create it, or correct the path%s", name, s.orGrant(m))
	case m.store == nil:
		s.checkOtherProjects(m)
		s.file(m)
	case s.acceptUngranted(m) && s.acceptUploaded(m):
		s.checkOtherProjects(m)
		s.folder(m)
		if host.kind == absent && (t.upload == nil || t.settled) {
			t.record.Omit(m.Source, cluster.OmittedEmpty, 0)
		}
	}
}

// file adds a small file to the workload.
func (s *service) file(m *mount) {
	t, name := s.t, s.t.hostName(m.Source)
	data, err := t.readFile(m.Source, cluster.MaxFileBytes)
	if err != nil {
		t.refuse(m.key, "%s", err)
	} else {
		t.record.Add(m.Source, data, t.storedMode(m.Source))
	}
	if !t.inProject(m.Source) && !isTimeZone(m.Source) {
		t.note(m.key, name, uploadedFromOutside)
	}
	if isSecret(m) {
		secret := hashed(slug(t.name+"-"+path.Base(name), maxName), name, maxName)
		t.addSecret(secret, data, true, m.key)
		s.addSecret(secret, m.Target, m.key)
		return
	}
	if !m.ReadOnly && !isTimeZone(m.Source) {
		t.note(m.key, name, copiedFile)
	}
	// The copy belongs to the container's user. Unless it is private, its mode must not depend on
	// the umask of the checkout.
	mode := t.inspect(m.Source).info.Mode().Perm()
	switch {
	case mode&0o077 == 0:
	case mode&0o100 != 0 || t.machine.System() == "windows" && strings.HasPrefix(string(data), "#!"):
		mode = 0o755
	default:
		mode = 0o644
	}
	s.addFile(m.Target, data, fmt.Sprintf("%04o", mode), m.key)
}

// storedMode returns the mode of a mounted file, or 0 if the user's machine has no modes.
func (t *translator) storedMode(path string) uint32 {
	switch {
	case t.upload != nil:
		return t.upload.Files(path)[0].Mode
	case t.machine.System() == "windows":
		return 0
	}
	return uint32(t.inspect(path).info.Mode().Perm())
}

// folder mounts a folder, or a file that is not one of the workload's.
func (s *service) folder(m *mount) {
	t, store := s.t, m.store
	kind, name := t.inspect(store.path).kind, t.hostName(store.path)
	volume := config.Volume{Name: store.name, SizeMiB: VolumeMiB, DefaultSize: true}
	if m.nested {
		t.note(m.key, name, nestedVolume)
	}
	if m.frozen {
		t.note(m.key, name, copiedFile)
	}
	if store.writable {
		t.addWritten(store, s.Name, m)
	}
	switch {
	case kind != fullFolder && kind != regularFile && t.upload != nil && t.hasVolume(store.path): // it keeps its data
	case kind == absent && t.upload != nil:
		t.note(m.key, name, notUploaded)
	case kind == absent || kind == emptyFolder:
		t.note(m.key, name, t.worded(becomesVolume, "replaced by a volume that starts empty"))
		if kind == emptyFolder && t.unlikeNewVolume(store.path) {
			if volume.Image = store.name; t.use("folder", store.name) {
				t.out.Folders = append(t.out.Folders, Folder{Place: t.locate(m.key).String(), Source: store.path, Image: store.name, Volume: store.name, Empty: true})
			}
		}
	default:
		folder := Folder{Place: t.locate(m.key).String(), Source: store.path, Image: store.name, MountPoints: store.mountPoints}
		folder.Kept = t.inspect(store.path).kept
		if volume.Image = store.name; store.writable {
			folder.Volume, folder.MountPoints = store.name, t.coveredFolders(store)
			if kind == regularFile {
				t.note(m.key, name, t.worded(fileCopiedOnce, UploadCopiedOnce))
			} else if t.upload != nil || !t.hasVolume(store.path) {
				t.note(m.key, name, t.worded(copiedFolder, UploadCopiedOnce))
			}
		}
		if !t.inProject(store.path) {
			t.note(m.key, name, uploadedFromOutside)
		}
		if t.use("folder", store.name) {
			t.out.Folders = append(t.out.Folders, folder)
		}
		if !store.writable {
			s.attach(m, cluster.VolumeSpec{Image: store.name, Ephemeral: true})
			return
		}
	}
	t.declare(volume, m.key)
	if t.use("folder volume", store.name) {
		t.out.FolderVolumes = append(t.out.FolderVolumes, store.name)
	}
	s.attach(m, cluster.VolumeSpec{Volume: store.name, Shared: store.users > 1})
}
