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
// But the runtime resolves the sources of bind mounts from inside that namespace. So the gate is a
// FUSE file system with a symbolic link for each instance, and reading the link blocks until the
// reader has the instance's port. If nobody serves the gate, the mount fails, and so does the start
// (docs/adr/0060).
//
// The process that serves the gate must never access it: if it were killed meanwhile, it would wait
// for its own answer forever.

// Gate is the directory of a node's gate and of the records that the gate reads.
type Gate string

// GateOf returns the gate of a node.
func GateOf(clusterName, node string) Gate { return Gate("/run/" + Name(clusterName, node) + ".ports") }

// Gates lists the directories in /run with the FUSE mounts of a cluster's nodes on this machine.
func Gates(clusterName string) (all []Gate) {
	names, _ := filepath.Glob(string(GateOf(clusterName, "*"))) // a cluster's name is a valid pattern
	for _, name := range names {
		all = append(all, Gate(name))
	}
	return all
}

// Source is the path that an instance's container must bind-mount. It resolves to /dev/null.
func (g Gate) Source(instance string) string { return filepath.Join(g.mountPoint(), instance) }

// Exists reports whether the gate is there. It does not access the gate.
func (g Gate) Exists() bool {
	entries, _ := os.ReadDir(string(g)) // a missing directory has none
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == filepath.Base(g.mountPoint()) })
}

func (g Gate) mountPoint() string { return filepath.Join(string(g), "gate") }

// serve mounts the gate, in place of one that a killed process left, and serves it until stop.
func (g Gate) serve(log *slog.Logger) (stop func(), err error) {
	g.unmount()
	if err := os.MkdirAll(g.mountPoint(), 0o700); err != nil {
		return nil, err
	}
	ports, err := newPorts(g, log)
	if err != nil {
		g.unmount()
		return nil, err
	}
	server, err := g.mount(&gateRoot{ports: ports}, log)
	if err != nil {
		ports.close()
		g.unmount()
		return nil, fmt.Errorf("mount a FUSE file system at %s: %w", g.mountPoint(), err)
	}
	served := make(chan struct{})
	go func() { defer close(served); server.Serve() }()
	return func() {
		if g.unmount() {
			<-served
		}
		ports.close()
	}, nil
}

// mount does not leave the mount to the library. Its descriptor would be inherited by child
// processes, and fs.Mount accesses the file system.
func (g Gate) mount(root *gateRoot, log *slog.Logger) (*fuse.Server, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	// allow_other, because the engine may have another group. Only root can enter the directory.
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", fd, unix.S_IFDIR)
	if err := unix.Mount("ciao", g.mountPoint(), "fuse.ciao", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return fuse.NewServer(fs.NewNodeFS(root, &fs.Options{}), fmt.Sprintf("/dev/fd/%d", fd), &fuse.MountOptions{
		MaxWrite: os.Getpagesize(), // keeps the buffers small
		Logger:   slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	})
}

// unmount removes the gate, and its directory if that has no records. MNT_FORCE also disconnects
// the copies in other mount namespaces.
func (g Gate) unmount() (wasMounted bool) {
	for unix.Unmount(g.mountPoint(), unix.MNT_FORCE|unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) == nil {
		wasMounted = true
	}
	_ = unix.Rmdir(g.mountPoint())
	_ = unix.Rmdir(string(g))
	return wasMounted
}

// gateRoot has a link of every name.
type gateRoot struct {
	fs.Inode
	ports *ports
}

func (r *gateRoot) Lookup(ctx context.Context, name string, _ *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	if known := r.GetChild(name); known != nil {
		return known, 0
	}
	return r.NewInode(ctx, &gateLink{ports: r.ports, instance: name}, fs.StableAttr{Mode: fuse.S_IFLNK}), 0
}

type gateLink struct {
	fs.Inode
	ports    *ports
	instance string
}

// unmountable exists, but the kernel refuses to bind-mount it. An error would not stop a container:
// if runc 1.2 or newer cannot stat a source, it resolves it from outside the container instead.
const unmountable = "/proc/self/ns/mnt"

func (l *gateLink) Readlink(ctx context.Context) ([]byte, syscall.Errno) {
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
