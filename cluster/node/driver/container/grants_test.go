package container_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func (n *node) grant(t testing.TB, name string, r cluster.HostResource) driver.Grant {
	t.Helper()
	found, err := n.driver.CheckGrant(t.Context(), r)
	require.NoError(t, err)
	return driver.Grant{Name: name, Resource: r, MountPoint: found.MountPoint, MountRoot: found.MountRoot}
}

// wantWaiting checks that neither step of a stopped container's start proceeds.
func (c *changing) wantWaiting(reason string) {
	c.t.Helper()
	c.port(c.t, c.instance)
	for _, err := range []error{c.driver.Create(c.t.Context(), c.instance, nil), c.driver.Start(c.t.Context(), c.instance.ID)} {
		if cluster.CauseOf(err) != cluster.CauseGrant || !strings.Contains(err.Error(), reason) {
			c.t.Fatalf("got %v, want it to wait with %q", err, reason)
		}
	}
}

func TestHostMounts(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	require.Root(t)
	n, disk, point := newNode(t, ""), t.TempDir(), t.TempDir()
	mount := func() { require.NoError(t, unix.Mount(disk, point, "", unix.MS_BIND, "")) }
	mount()
	defer unix.Unmount(point, unix.MNT_DETACH)
	c := n.changing(t, n.image(t, declaring("/srv/db"), 0))
	c.instance.Spec.HostMounts = []cluster.HostMount{
		{Grant: "disk", Subpath: "app", Target: "/media", ReadOnly: true},
		{Grant: "disk", Subpath: "app", Target: "/srv"},
	}
	for _, grants := range [][]driver.Grant{nil, {n.grant(t, "disk", cluster.HostResource{Directory: point})}} {
		c.instance.Grants = grants
		if err := n.driver.Create(t.Context(), c.instance, nil); !errors.Is(err, cluster.ErrPermission) {
			t.Fatalf("with the grants %v: %v", grants, err)
		}
	}
	c.instance.Grants = []driver.Grant{n.grant(t, "disk", cluster.HostResource{Directory: point, Writable: true})}

	// The image neither fills it nor hides a part of it behind a VOLUME.
	c.with().want("ls /srv; mkdir /srv/db; echo film >/srv/db/a; cat /media/db/a; rm -f /media/db/a 2>/dev/null || echo refused", "film refused")
	c.want("grep -c ' /srv .*nosuid,nodev' /proc/mounts", "1")
	require.NoError(t, n.driver.CopyOut(t.Context(), c.instance.ID, driver.Copy{Path: "/media/db/a"}, io.Discard))
	copyIn := func(to string) error {
		return n.driver.CopyIn(t.Context(), c.instance.ID, driver.Copy{Path: to}, bytes.NewReader(archiveOf(t, member{tar.Header{Name: "a", Mode: 0o644}, "copy"})))
	}
	if err := copyIn("/link/db"); err == nil || !strings.Contains(err.Error(), "granted directory") {
		t.Errorf("a copy into it: %v", err)
	}
	// A volume inside it gets no copy of its files, and accepts copies.
	nested := filepath.Join(point, "app/nested")
	require.NoError(t, errors.Join(os.Mkdir(nested, 0o755), unix.Mount("tmpfs", nested, "tmpfs", 0, "")))
	c.with(emptyVolume(t, "/srv/db")).want("ls /srv/db", "seed")
	c.want("touch /srv/nested/hidden 2>/dev/null || echo refused", "refused")
	require.NoError(t, unix.Unmount(nested, 0))
	require.NoError(t, copyIn("/srv/db"))

	require.NoError(t, errors.Join(n.driver.Stop(t.Context(), c.instance.ID, 0), unix.Unmount(point, 0)))
	c.wantWaiting("is not mounted")
	if left, err := os.ReadDir(point); err != nil || len(left) > 0 {
		t.Errorf("beneath the missing disk: %v, %v", left, err)
	}
	require.NoError(t, unix.Mount(t.TempDir(), point, "", unix.MS_BIND, ""))
	c.wantWaiting("another directory")
	require.NoError(t, unix.Unmount(point, 0))
	mount()
	require.NoError(t, os.Rename(disk+"/app", disk+"/aside"))
	c.wantWaiting("no longer exists")
	require.NoError(t, os.Rename(disk+"/aside", disk+"/app"))
	c.start().delete()
	if text, err := os.ReadFile(filepath.Join(disk, "app/db/a")); string(text) != "film\n" {
		t.Errorf("after the deletion: %q, %v", text, err)
	}
}

// Docker's device cgroup denies FUSE by default, so opening it proves that access was granted.
func TestDevices(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	require.Root(t)
	top, err := os.MkdirTemp("/dev", "ciao-test-")
	require.NoError(t, err)
	defer os.RemoveAll(top)
	link := filepath.Join(top, "stick")
	plug := func(name string, major, minor uint32) {
		require.NoError(t, errors.Join(unix.Mknod(filepath.Join(top, name), unix.S_IFCHR|0o600, int(unix.Mkdev(major, minor))), os.Symlink(name, link)))
	}
	plug("usb0", 1, 5)
	n := newNode(t, "")
	c := n.changing(t, busybox)
	c.instance.Grants = []driver.Grant{n.grant(t, "stick", cluster.HostResource{Device: link})}
	c.instance.Spec.Devices = []cluster.Device{{Grant: "stick", Target: "/dev/ttyACM0"}}
	const access = "[ -e /dev/own ] || mknod /dev/own c 10 229; exec 2>/dev/null; (: </dev/own) && echo read; (: >/dev/own) && echo write; stat -c %t /dev/ttyACM0 || true"
	c.with().want(access, "1")

	require.NoError(t, errors.Join(n.driver.Stop(t.Context(), c.instance.ID, 0), os.Remove(link)))
	c.wantWaiting("plug")
	plug("usb1", 10, 229)
	c.start().want(access, "read write a")
	c.instance.Spec.Devices[0].ReadOnly = true
	c.with().want(access, "read a")
	c.instance.Spec.Devices = nil
	c.with().want(access, "")
}
