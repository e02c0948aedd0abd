package process

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
)

var _ driver.Copier = (*Driver)(nil)

// CopyOut implements driver.Copier.
func (d *Driver) CopyOut(_ context.Context, id string, c driver.Copy, archive io.Writer) error {
	return d.asProcess(id, func() error { return filecopy.Pack(archive, c.Path, c.FollowLink, c.Skipped) })
}

// CopyIn implements driver.Copier.
func (d *Driver) CopyIn(_ context.Context, id string, c driver.Copy, archive io.Reader) error {
	entries, err := filecopy.Open(archive, c.Extract, c.Skipped)
	if err != nil {
		return err
	}
	return d.asProcess(id, func() error { return entries.Unpack(c.Path) })
}

// asProcess calls do on a thread with the process's root directory and file permissions. So the
// kernel resolves links inside that root, and protects the node's shared files as it does for Exec.
// The thread ends afterwards. Goroutines that do starts are not confined.
func (d *Driver) asProcess(id string, do func() error) error {
	c := d.carrier(id)
	described, err := c.describe()
	if missing(err) {
		return fmt.Errorf("%w: this node does not have a process of instance %s", cluster.ErrNotFound, id)
	}
	if err != nil {
		return driver.Classify(err)
	}
	if running, _ := c.Running(); !running { // enterRoot reports the error
		release, err := subpath.Stage(id, described.Volumes)
		if err != nil {
			return err
		}
		defer release()
	}
	netns.OnThreadOfItsOwn(func() {
		if err = c.enterRoot(described, netns.Path(d.Group(id))); err == nil {
			err = takePermissions(described)
		}
		if err = cluster.Wrap(err, "open the files of instance %s", id); err == nil {
			err = do()
		}
	})
	return driver.Classify(err)
}

// enterRoot changes the root directory of this thread. network is the process's namespace.
func (c carrier) enterRoot(described description, network string) error {
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	unix.Umask(0)
	root, err := c.runningRoot()
	running := root != nil
	if !running && err == nil {
		root, err = c.stoppedRoot(described)
	}
	if err != nil {
		return err
	}
	defer root.Close()
	if running { // /proc/sys/net shows the namespace of its reader, and the node's has other tenants' links
		if err := joinNetwork(network); err != nil {
			return err
		}
	}
	if err := root.Chdir(); err != nil {
		return err
	}
	return unix.Chroot(".")
}

func joinNetwork(path string) error {
	namespace, err := netns.Open(path)
	if err != nil {
		return err
	}
	defer namespace.Close()
	return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
}

// runningRoot opens the root directory of the process, with its mounts; nil if it does not run.
func (c carrier) runningRoot() (*os.File, error) {
	if running, err := c.Running(); err != nil || !running {
		return nil, err
	}
	pid, _ := os.ReadFile(c.File("up"))
	if root, err := os.Open("/proc/" + strings.TrimSpace(string(pid)) + "/root"); err == nil {
		seen, _ := root.Stat()
		own, _ := os.Stat(c.File("root"))
		if os.SameFile(seen, own) { // otherwise the process id has been reused
			return root, nil
		}
		root.Close()
	}
	return nil, fmt.Errorf("%w: it is just starting or stopping; try again", cluster.ErrConflict)
}

// stoppedRoot mounts the volumes into the root directory, in a namespace that ends with this
// thread.
func (c carrier) stoppedRoot(described description) (*os.File, error) {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return nil, err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return nil, err
	}
	root, err := os.Open(c.File("root"))
	if err != nil {
		return nil, err
	}
	for _, volume := range described.mounted() {
		err := mountAt(root, volume.Target, volume.Place.Directory, unix.MS_BIND)
		if err == nil && volume.ReadOnly {
			err = mountAt(root, volume.Target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV)
		}
		if err != nil {
			root.Close()
			return nil, fmt.Errorf("%w: cannot mount volume %s (%w); start the instance first", cluster.ErrConflict, volume.Name, err)
		}
	}
	return root, nil
}

func mountAt(root *os.File, target, source string, flags uintptr) error {
	fd, err := unix.Openat2(int(root.Fd()), target, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT})
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Mount(source, fmt.Sprintf("/proc/self/fd/%d", fd), "", flags, "")
}

// takePermissions leaves this thread only the process's access to files. Unlike those of package
// syscall, these calls affect no other thread.
func takePermissions(described description) error {
	groups := make([]int, len(described.Groups))
	for i, group := range described.Groups {
		groups[i] = int(group)
	}
	if err := unix.Setgroups(groups); err != nil {
		return err
	}
	// These report no errors, so the second call of each checks the first.
	uid, gid := int(described.UID), int(described.GID)
	_, _ = unix.Setfsgid(gid), unix.Setfsuid(uid)
	nowGID, _ := unix.SetfsgidRetGid(gid)
	nowUID, _ := unix.SetfsuidRetUid(uid)
	if nowUID != uid || nowGID != gid {
		return unix.EPERM
	}
	var capabilities [2]unix.CapUserData
	if described.Spec.Privileged && uid == 0 {
		const files = 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER
		capabilities[0] = unix.CapUserData{Effective: files, Permitted: files}
	}
	return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &capabilities[0])
}
