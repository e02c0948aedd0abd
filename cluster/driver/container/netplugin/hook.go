package netplugin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// The engine has no hook between the creation of a container's network namespace and its program.
// But the runtime resolves the sources of bind mounts from inside that namespace. So the hook is a
// FUSE file system with a symbolic link for each instance, and reading the link blocks until the
// reader has the instance's port. If nobody serves the hook, the mount fails, and so does the start
// (docs/adr/0060).
//
// The process that serves the hook must never access it: if it were killed meanwhile, it would wait
// for its own answer forever.

// Hook is the directory of a node's hook and of the records that the hook reads.
type Hook string

// HookOf returns the hook of a node.
func HookOf(clusterName, node string) Hook { return Hook("/run/" + Name(clusterName, node) + ".ports") }

// Hooks lists the directories in /run with the FUSE mounts of a cluster's nodes on this machine.
func Hooks(clusterName string) (all []Hook) {
	names, _ := filepath.Glob(string(HookOf(clusterName, "*"))) // a cluster's name is a valid pattern
	for _, name := range names {
		all = append(all, Hook(name))
	}
	return all
}

// Source is the path that an instance's container must bind-mount. It resolves to /dev/null.
func (h Hook) Source(instance string) string { return filepath.Join(h.mountPoint(), instance) }

// Exists reports whether the hook is there. It does not access the hook.
func (h Hook) Exists() bool {
	entries, _ := os.ReadDir(string(h)) // a missing directory has none
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == filepath.Base(h.mountPoint()) })
}

func (h Hook) mountPoint() string { return filepath.Join(string(h), "gate") }

// serve mounts the hook, in place of one that a killed process left, and serves it until stop.
func (h Hook) serve(log *slog.Logger) (stop func(), err error) {
	h.unmount()
	if err := os.MkdirAll(h.mountPoint(), 0o700); err != nil {
		return nil, err
	}
	ports, err := newPorts(h, log)
	if err != nil {
		h.unmount()
		return nil, err
	}
	server, err := h.mount(&hookRoot{ports: ports}, log)
	if err != nil {
		ports.close()
		h.unmount()
		return nil, fmt.Errorf("mount a FUSE file system at %s: %w", h.mountPoint(), err)
	}
	served := make(chan struct{})
	go func() { defer close(served); server.Serve() }()
	return func() {
		if h.unmount() {
			<-served
		}
		ports.close()
	}, nil
}

// mount does not leave the mount to the library. Its descriptor would be inherited by child
// processes, and fs.Mount accesses the file system.
func (h Hook) mount(root *hookRoot, log *slog.Logger) (*fuse.Server, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	// allow_other, because the engine may have another group. Only root can enter the directory.
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", fd, unix.S_IFDIR)
	if err := unix.Mount("ciao", h.mountPoint(), "fuse.ciao", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return fuse.NewServer(fs.NewNodeFS(root, &fs.Options{}), fmt.Sprintf("/dev/fd/%d", fd), &fuse.MountOptions{
		MaxWrite: os.Getpagesize(), // keeps the buffers small
		Logger:   slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	})
}

// unmount removes the hook, and its directory if that has no records. MNT_FORCE also disconnects
// the copies in other mount namespaces.
func (h Hook) unmount() (wasMounted bool) {
	for unix.Unmount(h.mountPoint(), unix.MNT_FORCE|unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) == nil {
		wasMounted = true
	}
	_ = unix.Rmdir(h.mountPoint())
	_ = unix.Rmdir(string(h))
	return wasMounted
}

// hookRoot has a link of every name.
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

// unmountable exists, but the kernel refuses to bind-mount it. An error would not stop a container:
// if runc 1.2 or newer cannot stat a source, it resolves it from outside the container instead.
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
