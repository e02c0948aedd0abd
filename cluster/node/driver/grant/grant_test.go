package grant

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestMountTable(t *testing.T) {
	all, err := mountinfo.GetMountsFromReader(strings.NewReader(`21 20 0:31 / /mnt/idle rw - autofs systemd-1 rw
20 1 0:30 /@ / rw - btrfs /dev/sda rw
22 20 0:32 / /mnt/nas rw - autofs systemd-1 rw
23 22 0:33 / /mnt/nas rw - nfs4 nas:/blue rw
29 20 0:33 / /mnt/red rw - nfs4 nas:/red rw
24 20 8:16 / /srv/hidden rw - ext4 /dev/sdb rw
25 20 8:32 / /srv rw - ext4 /dev/sdc rw
26 20 8:32 /films /films rw - ext4 /dev/sdc rw
27 20 0:30 / /mnt/pool rw - btrfs /dev/sda rw
28 20 0:34 / /mnt/proc rw - proc proc rw
`), nil)
	require.NoError(t, err)
	mounts := mountTable(all)
	for point, want := range map[string]bool{"/mnt/idle": false, "/mnt/nas": true, "/srv/hidden": false, "/srv": true, "/mnt/gone": false} {
		if mounts.isMounted(point+"/x", point) != want {
			t.Errorf("%s: want mounted to be %t", point, want)
		}
	}
	for directory, want := range map[string]string{"/films/new": "/srv/films/new", "/mnt/red": "/mnt/red"} {
		if got := mounts.identity(directory); got != want {
			t.Errorf("%s has the identity %s", directory, got)
		}
	}
	for directory, allowed := range map[string]bool{"/srv/new": false, "/films": true} {
		if err := checkMount(driver.Grant{MountPoint: "/"}, mounts.holder(directory)); (err == nil) != allowed {
			t.Errorf("%s, mounted after it was granted: got %v", directory, err)
		}
	}
	for directory, allowed := range map[string]bool{
		"/mnt/pool/media": true, "/mnt/pool": false, "/mnt/pool/@/etc/ssh": false, "/mnt/proc": false,
		"/films/new": true, "/films": false, "/films/docker/volumes": false,
	} {
		if err := checkOverlap(mounts, directory, []string{"", "/srv/films/docker"}); (err == nil) != allowed {
			t.Errorf("%s: got %v", directory, err)
		}
	}
}

func TestDescribeDirectory(t *testing.T) {
	require.Root(t)
	top := t.TempDir()
	in := func(name string) string { return filepath.Join(top, name) }
	for _, m := range []struct {
		name  string
		flags uintptr
	}{{"safe", unix.MS_NOSUID | unix.MS_NODEV}, {"plain", 0}, {"ro", unix.MS_RDONLY}, {"outer", 0}, {"outer/inner", 0}} {
		require.NoError(t, errors.Join(os.Mkdir(in(m.name), 0o755), unix.Mount("tmpfs", in(m.name), "tmpfs", m.flags, "")))
		t.Cleanup(func() { require.NoError(t, unix.Unmount(in(m.name), unix.MNT_DETACH)) })
	}
	require.NoError(t, errors.Join(os.Mkdir(in("safe/films"), 0o755), os.Symlink("safe", in("link")), os.Mkdir(in("usb disk"), 0o755), os.WriteFile(in("file"), nil, 0o644)))
	listed := fstabMountPoints("#old " + in("safe/films") + " ext4\n\n/swap none swap\nLABEL=usb\t" + in(`usb\040disk`) + "/ ext4 nofail")
	for name, want := range map[string]string{
		"safe/films": in("safe") + " [] <nil>",
		"plain":      "nosuid,nodev",
		"ro":         "is mounted read-only",
		"outer":      "needs its own grant",
		"link/films": "symbolic link",
		"usb disk":   "is not mounted",
		"file":       "is not a directory",
		"absent":     "has no directory",
	} {
		found, err := describe(cluster.HostResource{Directory: in(name), Writable: true}, listed, nil)
		if got := fmt.Sprintln(found.MountPoint, found.Warnings, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestHungDirectoryBlocksOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer turns.Delete("/hung")
		var calls, discarded atomic.Int32
		answer := make(chan struct{})
		try := func() error {
			_, err := bounded(t.Context(), "/hung", func() (struct{}, error) { calls.Add(1); return <-answer, nil }, func(struct{}) { discarded.Add(1) })
			return err
		}
		for range 3 {
			if err := try(); err != errSilent || calls.Load() != 1 {
				t.Fatalf("got %v with %d blocked calls", err, calls.Load())
			}
		}
		close(answer)
		if err := try(); err != nil || discarded.Load() != 1 {
			t.Errorf("after the server's return: got %v, and %d late results were discarded", err, discarded.Load())
		}
	})
}

func TestCheckDevice(t *testing.T) {
	require.Root(t)
	top, err := os.MkdirTemp("/dev", "ciao-test-")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(top) })
	in := func(name string) string { return filepath.Join(top, name) }
	for _, name := range []string{"dri", "disks", "by-id", "empty"} {
		require.NoError(t, os.Mkdir(in(name), 0o755))
	}
	const unassigned = 60 << 8 // a major number for local use
	require.NoError(t, errors.Join(unix.Mknod(in("dri/card"), unix.S_IFCHR, unassigned), unix.Mknod(in("disks/sda"), unix.S_IFBLK, unassigned),
		os.Symlink("../dri/card", in("by-id/stick")), os.Symlink(t.TempDir(), in("out"))))
	for name, want := range map[string]string{
		"dri":         in("dri") + " <nil>",
		"by-id/stick": in("dri/card") + " <nil>",
		"by-id":       "only links",
		"disks":       "block device",
		"empty":       "plug the device in",
		"absent":      "has no device",
		"out":         "cannot be granted",
	} {
		found, err := CheckDevice(in(name))
		if got := fmt.Sprintln(found.Identity, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
