package disk

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	dockercontainer "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/client"
	"github.com/moby/sys/mountinfo"

	"github.com/ciaocloud/ciao/cluster/driver/container"
)

// guest is a measured container.
type guest struct {
	instance string
	image    string // id
	running  bool
	paths    []string // where it can write
	bytes    int64
	tooDeep  bool // not all of it was measured
}

// findings are the measurements of a survey.
type findings struct {
	engine      *client.Client
	directories []string
	space       space // before the guests were measured
	guests      []guest
	othersUse   map[string]bool // ids of the images of containers that are not guests
}

func (g *Guard) measure(ctx context.Context) (findings, error) {
	found := findings{othersUse: map[string]bool{}}
	found.engine, found.directories = g.LocalEngine(ctx)
	if found.space = spaceOf(found.directories); found.space.size == 0 {
		return found, errors.New("the Docker Engine does not answer, or its files are not on this machine")
	}
	all, err := found.engine.ContainerList(ctx, dockercontainer.ListOptions{All: true})
	if err != nil {
		return found, err
	}
	tenant, layers := g.config.Tenant(), map[string]string{}
	all = slices.DeleteFunc(all, func(c dockercontainer.Summary) bool {
		other := tenant == "" || c.Labels[container.LabelTenant] != tenant || c.Labels[container.LabelNode] != g.config.Driver.Node
		found.othersUse[c.ImageID] = found.othersUse[c.ImageID] || other
		return other
	})
	var mounted map[string]string
	var processes map[string][]string
	if len(all) > 0 {
		mounted, processes = mountedLayers(), processesByContainer()
	}
	for _, summary := range all {
		c, err := found.engine.ContainerInspect(ctx, summary.ID)
		if cerrdefs.IsNotFound(err) {
			continue
		} else if err != nil {
			return found, err
		}
		layers[c.ID] = cmp.Or(c.GraphDriver.Data["UpperDir"], mounted[c.ID], g.layers[c.ID])
		one := guest{instance: summary.Labels[container.LabelInstance], image: summary.ImageID, running: c.State.Running, paths: writablePaths(c)}
		if layers[c.ID] != "" {
			one.paths = append(one.paths, layers[c.ID])
		} else if sized, _, err := found.engine.ContainerInspectWithRaw(ctx, c.ID, true); err == nil && sized.SizeRw != nil {
			one.bytes = *sized.SizeRw // other storage drivers, or containerd's store while it is not mounted
		}
		files, tooDeep := sizeOf(one.paths)
		one.bytes, one.tooDeep = one.bytes+files+sizeOfDeleted(processes[c.ID]), tooDeep
		found.guests = append(found.guests, one)
	}
	g.layers = layers
	return found, nil
}

// writablePaths returns where a container can write outside its layer: its volumes, its log, and
// files such as /etc/hosts.
func writablePaths(c dockercontainer.InspectResponse) (paths []string) {
	for _, m := range c.Mounts {
		if !m.RW {
			continue
		}
		if info, err := os.Lstat(m.Source); err == nil && (m.Type == mount.TypeVolume || info.Mode().IsRegular()) {
			paths = append(paths, m.Source)
		}
	}
	for _, file := range []string{c.LogPath, c.HostnamePath, c.HostsPath, c.ResolvConfPath} {
		for directory := filepath.Dir(file); filepath.IsAbs(directory) && directory != "/"; directory = filepath.Dir(directory) {
			if filepath.Base(directory) == c.ID {
				return append(paths, directory)
			}
		}
	}
	return paths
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
