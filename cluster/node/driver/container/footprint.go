package container

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var _ driver.Locator = (*Driver)(nil)

// Disks implements driver.Locator.
func (d *Driver) Disks(ctx context.Context) (directories []string) {
	d.Full(ctx) // finds them
	d.room.mu.Lock()
	defer d.room.mu.Unlock()
	for _, disk := range d.room.disks {
		directories = append(directories, disk.directory)
	}
	return directories
}

// Footprints implements driver.Locator.
func (d *Driver) Footprints(ctx context.Context, wanted func(tenant string) bool, deleted bool) (all []driver.Footprint, err error) {
	listed, err := d.containers(ctx)
	if err != nil {
		return nil, err
	}
	mounted, processes := sync.OnceValue(mountedLayers), sync.OnceValue(processesByContainer)
	present := map[any]bool{}
	for _, summary := range listed {
		if present[summary.ID] = true; !wanted(summary.Labels[LabelTenant]) {
			continue
		}
		c, err := d.engine().ContainerInspect(ctx, summary.ID)
		if cerrdefs.IsNotFound(err) {
			continue
		} else if err != nil {
			return all, err
		}
		f := footprintOf(c)
		if layer := cmp.Or(c.GraphDriver.Data["UpperDir"], mounted()[c.ID]); layer != "" {
			d.room.layers.Store(c.ID, layer)
		}
		if layer, known := d.room.layers.Load(c.ID); known {
			f.Layer = append(f.Layer, layer.(string))
		} else if sized, _, err := d.engine().ContainerInspectWithRaw(ctx, c.ID, true); err == nil && sized.SizeRw != nil {
			f.LayerBytes = *sized.SizeRw // other storage drivers, or containerd's store while it is not mounted
		} else {
			f.LayerBytes = -1
		}
		if deleted {
			f.Deleted = deletedFiles(processes()[c.ID])
		}
		all = append(all, f)
	}
	for id := range d.room.layers.Range {
		if !present[id] {
			d.room.layers.Delete(id)
		}
	}
	return all, nil
}

// footprintOf returns where a container can write outside its layer.
func footprintOf(c container.InspectResponse) driver.Footprint {
	f := driver.Footprint{Instance: c.Config.Labels[LabelInstance], Container: c.ID, Running: c.State.Running}
	for _, m := range c.Mounts {
		switch info, err := os.Lstat(m.Source); {
		case err != nil || !m.RW:
		case m.Type == mount.TypeVolume:
			f.Directories = append(f.Directories, m.Source)
		case info.Mode().IsRegular():
			f.Files = append(f.Files, m.Source)
		}
	}
	for _, file := range []string{c.LogPath, c.HostnamePath, c.HostsPath, c.ResolvConfPath} {
		for directory := filepath.Dir(file); filepath.IsAbs(directory) && directory != "/"; directory = filepath.Dir(directory) {
			if filepath.Base(directory) == c.ID {
				f.Layer = []string{directory}
				return f
			}
		}
	}
	return f
}

// mountedLayers returns the writable layers of running containers, by id. With containerd's image
// store, the engine does not report them, but mounts each at rootfs/SNAPSHOTTER/ID.
func mountedLayers() map[string]string {
	layers := map[string]string{}
	mounts, _ := mountinfo.GetMounts(mountinfo.FSTypeFilter("overlay")) // without them, the engine measures
	for _, m := range mounts {
		for option := range strings.SplitSeq(m.VFSOptions, ",") {
			if directory, is := strings.CutPrefix(option, "upperdir="); is {
				layers[filepath.Base(m.Mountpoint)] = directory
			}
		}
	}
	return layers
}

// containerGroup matches a container's control group in both of the engine's naming schemes.
var containerGroup = lazyregexp.New(`(?m)[/-]([0-9a-f]{64})(?:\.scope)?$`)

// processesByContainer returns directories of /proc, by the id of the container.
func processesByContainer() map[string][]string {
	found := map[string][]string{}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, process := range processes {
		if _, err := os.Readlink(process + "/exe"); err != nil { // its main thread may have exited before the others
			threads, _ := os.ReadDir(process + "/task") // none if it has ended
			for _, thread := range threads {
				if thread.Name() != filepath.Base(process) {
					process = "/proc/" + thread.Name()
					break
				}
			}
		}
		groups, _ := os.ReadFile(process + "/cgroup") // the process may have ended
		if match := containerGroup.FindStringSubmatch(string(groups)); match != nil {
			found[match[1]] = append(found[match[1]], process)
		}
	}
	return found
}

// deletedFiles returns the sizes of the deleted files that some processes keep open or mapped.
func deletedFiles(processes []string) map[string]int64 {
	sizes := map[string]int64{}
	seen := map[[2]uint64]bool{}
	for _, process := range processes {
		open, _ := filepath.Glob(process + "/fd/*") // the patterns are valid
		mapped, _ := filepath.Glob(process + "/map_files/*")
		for _, link := range append(open, mapped...) {
			var file unix.Stat_t
			var disk unix.Statfs_t
			target, _ := os.Readlink(link) // it may have been closed
			name, deleted := strings.CutSuffix(target, " (deleted)")
			if !deleted || unix.Stat(link, &file) != nil || file.Nlink > 0 { // a walk finds its other names
				continue
			}
			// Shared memory and huge pages look like deleted files, but take no disk space.
			if id := [2]uint64{file.Dev, file.Ino}; !seen[id] && unix.Statfs(link, &disk) == nil && disk.Type != unix.TMPFS_MAGIC && uint32(disk.Type) != unix.HUGETLBFS_MAGIC {
				seen[id] = true
				sizes[name] += file.Blocks * 512
			}
		}
	}
	return sizes
}
