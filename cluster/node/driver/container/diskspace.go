package container

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Free bytes on the engine's disk below which it counts as full, and above which it no longer does.
// In between nothing changes.
const (
	leastRoom  = 16 << 20
	enoughRoom = 32 << 20
)

// room is what is known of the engine's disks. The zero value is ready.
type room struct {
	mu    sync.Mutex
	disks []disk // of the engine; nil is unknown

	layers sync.Map // the writable layers that were seen mounted: directories by container id
}

// disk is a directory of the engine, and whether its disk last counted as full.
type disk struct {
	directory string
	full      bool
}

// Full implements driver.Housed. The disk of an engine on another machine is unknown.
func (d *Driver) Full(ctx context.Context) string {
	d.room.mu.Lock()
	defer d.room.mu.Unlock()
	if len(d.room.disks) == 0 {
		_, directories := d.LocalEngine(ctx)
		for _, directory := range directories {
			if _, err := os.Stat(directory); err == nil {
				d.room.disks = append(d.room.disks, disk{directory: directory})
			}
		}
	}
	for i := range d.room.disks {
		disk := &d.room.disks[i]
		if err := disk.look(); err != nil {
			d.room.disks = nil // the engine may have another directory now
			return ""
		}
		if disk.full {
			return fmt.Sprintf("the Docker Engine's disk (%s) is full; free some space there", disk.directory)
		}
	}
	return ""
}

func (d *disk) look() error {
	space, err := diskspace.Of(d.directory)
	if err != nil {
		return err
	}
	// the engine is root and may use the reserved blocks
	switch free := space.Size - space.Used; {
	case free < leastRoom:
		d.full = true
	case free >= enoughRoom:
		d.full = false
	}
	return nil
}

// LocalEngine returns the engine's client and the directories that hold its images and containers.
// It returns no directories if the engine is remote or does not answer.
func (d *Driver) LocalEngine(ctx context.Context) (*client.Client, []string) {
	if !strings.HasPrefix(d.engine().DaemonHost(), "unix://") {
		return d.engine(), nil
	}
	info, err := d.info(ctx)
	if err != nil || info.DockerRootDir == "" {
		return d.engine(), nil
	}
	return d.engine(), localDirectories(info)
}

func localDirectories(info system.Info) []string {
	// without the file, containerd has its defaults
	configuration, _ := os.ReadFile("/etc/containerd/config.toml")
	return directoriesOf(info, string(configuration))
}

// directoriesOf returns where images and containers are: in the engine's directory, or in
// containerd's, which holds them for engines that were first installed as version 29 or newer. A
// containerd that the engine started has its directory inside the engine's.
func directoriesOf(info system.Info, configuration string) []string {
	directories := []string{info.DockerRootDir}
	if !slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}) {
		return directories
	}
	if info.Containerd != nil && strings.HasSuffix(info.Containerd.Address, "/docker/containerd/containerd.sock") {
		return append(directories, filepath.Join(info.DockerRootDir, "containerd", "daemon"))
	}
	// containerd's own settings come before the tables
	top, _, _ := strings.Cut("\n"+configuration, "\n[")
	if root := containerdRoot.FindStringSubmatch(top); root != nil {
		return append(directories, root[1])
	}
	return append(directories, "/var/lib/containerd")
}

var containerdRoot = lazyregexp.New(`(?m)^\s*root\s*=\s*["']([^"']+)["']`)
