package cluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestWhatCanBeGranted(t *testing.T) {
	for want, resources := range map[string][]HostResource{
		"<nil>": {
			{Directory: "/mnt/My Films", Writable: true}, {Directory: "/run/media/ann/disk"}, {Directory: "/var/lib/plex"}, {Directory: "/etcetera"},
			{Device: "/dev/dri"}, {Device: "/dev/ttyUSB0"}, {Device: "/dev/serial/by-id/usb-1a86:7523"}, {Device: "nvidia.com/gpu=0:1"},
		},
		"exactly one":          {{}, {Directory: "/mnt", Device: "/dev/dri"}},
		"only a directory":     {{Device: "/dev/dri", Writable: true}},
		"not an absolute path": {{Directory: "media"}, {Directory: "/mnt/../etc"}, {Directory: "/mnt/a\nb"}, {Directory: "/mnt/\xff"}},
		"system directory":     {{Directory: "/"}, {Directory: "/var"}, {Directory: "/etc/ssh"}, {Directory: "/home"}, {Directory: "/run/media"}},
		"as a device":          {{Directory: "/dev/dri"}},
		"is not a device":      {{Device: "/dev"}, {Device: "/dev/../etc"}, {Device: "nvidia.com/gpu"}},
		"cannot be granted":    {{Device: "/dev/mem"}, {Device: "/dev/tty1"}, {Device: "/dev/shm/x"}, {Device: "/dev/nvme0"}},
	} {
		for _, r := range resources {
			if got := fmt.Sprint(r.Validate()); !strings.Contains(got, want) {
				t.Errorf("%+v: got %s, want %s", r, got, want)
			}
		}
	}
}

func TestInvalidUsesOfGrants(t *testing.T) {
	media := HostMount{Grant: "media", Target: "/media"}
	for want, spec := range map[string]WorkloadSpec{
		"host_mounts[0].grant":   {Options: Options{HostMounts: []HostMount{{Grant: "/mnt/media", Target: "/media"}}}},
		"host_mounts[0].subpath": {Options: Options{HostMounts: []HostMount{{Grant: "media", Subpath: "../x", Target: "/media"}}}},
		"host_mounts[0].target":  {Options: Options{HostMounts: []HostMount{media}, Tmpfs: []Tmpfs{{Target: "/media"}}}},
		"host_mounts[1].target":  {Options: Options{HostMounts: []HostMount{media, media}}},
		"volumes[0].target":      {Options: Options{HostMounts: []HostMount{media}}, Volumes: []VolumeSpec{{Target: "/media", SizeMiB: 1}}},
		"devices[0].subpath":     {Options: Options{Devices: []Device{{Grant: "video", Subpath: "../mem"}}}},
		"devices[0].target":      {Options: Options{Devices: []Device{{Grant: "video", Target: "/media/device"}}}},
		"devices[1].target":      {Options: Options{Devices: []Device{{Grant: "a", Target: "/dev/x"}, {Grant: "b", Target: "/dev/x"}}}},
	} {
		spec.Kind, spec.Image = KindContainer, "busybox"
		if got := fmt.Sprint(spec.WithDefaults().Validate()); !strings.Contains(got, want) {
			t.Errorf("got %s, want a problem of %s", got, want)
		}
	}
}
