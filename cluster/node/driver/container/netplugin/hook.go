package netplugin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// The engine runs nothing between the creation of a container's network namespace and its program.
// But the runtime resolves the sources of bind mounts from inside that namespace. So the hook is a
// FUSE file system with a symbolic link for each instance, and reading the link blocks until the
// reader has the instance's port. If nobody serves the hook, the mount fails, and so does the start
// (docs/adr/0060).
//
// The process that serves the hook must never access it: if it were killed during the access, it
// would wait forever for its own answer.

// Hook is the directory that holds a node's records and the link to its FUSE file system.
type Hook string

// linkName must not change: the configuration of existing containers refers to it.
const linkName = "gate"

// stopLimit is how long a stopping hook waits for processes that are inside its file system.
const stopLimit = returnLimit + time.Second

// HookOf returns the hook of a node.
func HookOf(clusterName, node string) Hook { return Hook("/run/" + Name(clusterName, node) + ".ports") }

// Hooks lists the hooks of a cluster's nodes on this machine.
func Hooks(clusterName string) (all []Hook) {
	names, _ := filepath.Glob(string(HookOf(clusterName, "*"))) // a cluster's name is a valid pattern
	for _, name := range names {
		all = append(all, Hook(name))
	}
	return all
}

// Source is the path that an instance's container must bind-mount. It resolves to /dev/null.
func (h Hook) Source(instance string) string { return filepath.Join(h.link(), instance) }

// Exists reports whether the hook's link exists. It does not access the FUSE file system.
func (h Hook) Exists() bool {
	_, err := os.Readlink(h.link())
	return err == nil
}

func (h Hook) link() string { return filepath.Join(string(h), linkName) }

// serve removes any hook that a killed process left, and serves a new one until stop is called.
//
// The file system is kept out of all mount tables, because df and similar tools would block on it
// while this process is frozen. The link reaches it through a file descriptor of this process.
func (h Hook) serve(log *slog.Logger) (stop func(), err error) {
	h.unlink()
	if err := os.MkdirAll(string(h), 0o700); err != nil {
		return nil, err
	}
	ports, err := newPorts(h, log)
	if err != nil {
		h.unlink()
		return nil, err
	}
	// If this process is killed, the link remains, and a tenant's process may reuse the PID. The
	// random name keeps that process from providing the link's target.
	secret := rand.Text()
	tree, server, err := mountDetached(string(h), secret, &hookRoot{ports: ports}, log)
	if err != nil {
		ports.close()
		h.unlink()
		return nil, fmt.Errorf("mount a FUSE file system: %w", err)
	}
	served := make(chan struct{})
	go func() { defer close(served); server.Serve() }()
	stop = func() {
		h.unlink()
		tree.Close()
		select {
		case <-served:
			ports.close()
		case <-time.After(stopLimit):
			log.Warn("a process is still using the node's FUSE file system")
		}
	}
	if err := os.Symlink(fmt.Sprintf("/proc/%d/fd/%d/%s", os.Getpid(), tree.Fd(), secret), h.link()); err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// mountDetached returns a tmpfs with a FUSE file system in its directory name. The mounts belong to
// no namespace, and end when tree is closed. The tmpfs answers for the descriptor, so lsof does not
// block either.
//
// The library's own mount is not used: child processes would inherit its descriptor, and fs.Mount
// accesses the file system.
func mountDetached(scratch, name string, root *hookRoot, log *slog.Logger) (tree *os.File, server *fuse.Server, err error) {
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	netns.OnThreadOfItsOwn(func() { tree, err = assemble(scratch, name, device) })
	if err != nil {
		return nil, nil, errors.Join(err, unix.Close(device))
	}
	server, err = fuse.NewServer(fs.NewNodeFS(root, &fs.Options{}), fmt.Sprintf("/dev/fd/%d", device), &fuse.MountOptions{
		MaxWrite: os.Getpagesize(), // keeps the buffers small
		Logger:   slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	})
	if err != nil {
		return nil, nil, errors.Join(err, tree.Close())
	}
	return tree, server, nil
}

// assemble moves its thread into a new mount namespace, mounts both file systems at the directory
// scratch, and returns a detached copy of them.
func assemble(scratch, name string, device int) (*os.File, error) {
	const flags = unix.MS_NOSUID | unix.MS_NODEV
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return nil, os.NewSyscallError("unshare", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return nil, fmt.Errorf("make the mounts private: %w", err)
	}
	if err := unix.Mount("ciao", scratch, "tmpfs", flags, "mode=700"); err != nil {
		return nil, fmt.Errorf("mount a tmpfs: %w", err)
	}
	target := filepath.Join(scratch, name)
	if err := os.Mkdir(target, 0o700); err != nil {
		return nil, err
	}
	// allow_other, because the engine may have another group. Only root can enter the tmpfs.
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", device, unix.S_IFDIR)
	if err := unix.Mount("ciao", target, "fuse.ciao", flags, options); err != nil {
		return nil, os.NewSyscallError("mount", err)
	}
	tree, err := unix.OpenTree(unix.AT_FDCWD, scratch, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return nil, os.NewSyscallError("open_tree", err)
	}
	return os.NewFile(uintptr(tree), scratch), nil
}

// unlink removes the link, and its directory if that has no records. A killed launcher of release
// 0.3 leaves a mount in the link's place.
func (h Hook) unlink() {
	for unix.Unmount(h.link(), unix.MNT_FORCE|unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) == nil {
	}
	_ = os.Remove(h.link())
	_ = unix.Rmdir(string(h))
}

// hookRoot is a directory in which every name resolves to a symbolic link.
type hookRoot struct {
	fs.Inode
	ports *ports
}

func (r *hookRoot) Lookup(ctx context.Context, name string, _ *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	if known := r.GetChild(name); known != nil {
		return known, 0
	}
	return r.NewInode(ctx, &hookLink{ports: r.ports, instance: name}, fs.StableAttr{Mode: fuse.S_IFLNK}), 0
}

type hookLink struct {
	fs.Inode
	ports    *ports
	instance string
}

// unmountable is a path that exists but cannot be bind-mounted. Returning an error would not stop
// the container: if runc 1.2 or newer cannot stat a source, it resolves it outside the container.
const unmountable = "/proc/self/ns/mnt"

func (l *hookLink) Readlink(ctx context.Context) ([]byte, syscall.Errno) {
	caller, known := fuse.FromContext(ctx)
	if !known {
		return nil, syscall.EIO
	}
	switch pid := int(caller.Pid); {
	case netns.Same(l.ports.own, namespaceOf(pid)): // the engine checks that the source exists
	case !inContainer(pid): // an engine in another network namespace, which needs engine networks
		return nil, syscall.EIO
	default:
		if err := l.ports.admit(l.instance, pid); err != nil {
			l.ports.log.Warn("cannot give a container its port", "instance", l.instance, "error", err)
			return []byte(unmountable), 0
		}
	}
	return []byte(os.DevNull), 0
}

// inContainer reports whether a process is in a PID namespace below this process's.
func inContainer(pid int) bool {
	own, _ := os.Readlink("/proc/self/ns/pid")
	other, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	return err == nil && other != own
}
