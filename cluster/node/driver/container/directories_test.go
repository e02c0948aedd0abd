package container

import (
	"testing"

	"github.com/docker/docker/api/types/system"
	"github.com/google/go-cmp/cmp"
)

// TestDirectoriesOfTheEngine: the disk that is watched is the one that images and containers are
// on.
func TestDirectoriesOfTheEngine(t *testing.T) {
	containerd := [][2]string{{"driver-type", "io.containerd.snapshotter.v1"}}
	at := func(address string) *system.ContainerdInfo { return &system.ContainerdInfo{Address: address} }
	for name, c := range map[string]struct {
		info          system.Info
		configuration string
		want          []string
	}{
		"the engine's own store": {system.Info{DriverStatus: [][2]string{{"Backing Filesystem", "extfs"}}, Containerd: at("/run/containerd/containerd.sock")}, "", []string{"/docker"}},
		"containerd's":           {system.Info{DriverStatus: containerd, Containerd: at("/run/containerd/containerd.sock")}, "", []string{"/docker", "/var/lib/containerd"}},
		"containerd's, moved": {system.Info{DriverStatus: containerd}, "version = 2\nroot = \"/big/containerd\"\n\n[plugins.x]\n  root = '/no'\n",
			[]string{"/docker", "/big/containerd"}},
		"containerd's, with a root of a plugin": {system.Info{DriverStatus: containerd}, "[plugins.x]\nroot = '/no'\n", []string{"/docker", "/var/lib/containerd"}},
		"a containerd of the engine's": {system.Info{DriverStatus: containerd, Containerd: at("/var/run/docker/containerd/containerd.sock")}, "",
			[]string{"/docker", "/docker/containerd/daemon"}},
	} {
		t.Run(name, func(t *testing.T) {
			c.info.DockerRootDir = "/docker"
			if diff := cmp.Diff(c.want, directoriesOf(c.info, c.configuration)); diff != "" {
				t.Errorf("directories (-want +got):\n%s", diff)
			}
		})
	}
}
