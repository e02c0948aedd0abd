package grant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Open calls derive with an O_PATH descriptor of a granted directory, and returns its result. The
// directory must be on its recorded mount, and overlap neither the system nor the reserved paths.
// If the file system hangs, Open returns an error while derive may still be running.
func Open(ctx context.Context, g driver.Grant, reserved []string, derive func(root *os.File) (*os.File, error)) (*os.File, error) {
	directory := g.Resource.Directory
	file, err := bounded(ctx, directory, func() (*os.File, error) {
		root, mounts, err := open(directory, []string{cmp.Or(g.MountPoint, "/")}, reserved)
		if err != nil {
			return nil, Waiting(g.Name, err)
		}
		defer root.Close()
		if err := checkMount(g, mounts.holder(directory)); err != nil {
			return nil, Waiting(g.Name, err)
		}
		return derive(root)
	}, func(late *os.File) { late.Close() })
	if errors.Is(err, errSilent) {
		return nil, Waiting(g.Name, unreadable(directory, err))
	}
	return file, err
}

// checkMount compares the mount that contains a granted directory with the recorded one.
func checkMount(g driver.Grant, now *mountinfo.Info) error {
	switch same := now.Mountpoint == g.MountPoint; {
	case same && g.MountRoot != "" && now.Root != g.MountRoot:
		return fmt.Errorf("another directory than the granted one is mounted at %q; unmount that, mount its disk, and mount it again", g.MountPoint)
	// Unless a new disk is recorded, its absence would go unnoticed. A bind mount that only adds
	// options has another root.
	case !same && g.MountPoint != "" && now.Root == "/":
		return fmt.Errorf("a disk was mounted at %q after the grant was created; an operator records it with `ciao update grant %s --tenant TENANT --add-node NODE`", now.Mountpoint, g.Name)
	}
	return nil
}

// CheckDirectory describes a directory that is about to be granted.
func CheckDirectory(ctx context.Context, r cluster.HostResource, reserved []string) (cluster.GrantNode, error) {
	fstab, _ := os.ReadFile("/etc/fstab") // a machine need not have one
	// It has its own turns, because a reserved path that hangs must not hold up starts.
	found, err := bounded(ctx, "check "+r.Directory, func() (cluster.GrantNode, error) {
		return describe(r, fstabMountPoints(string(fstab)), reserved)
	}, func(cluster.GrantNode) {})
	if errors.Is(err, errSilent) {
		err = unreadable(r.Directory, err)
	}
	return found, Refused(err)
}

func describe(r cluster.HostResource, mountPoints, reserved []string) (found cluster.GrantNode, err error) {
	if err := unix.MountSetattr(-1, "", 0, new(unix.MountAttr)); err == unix.ENOSYS {
		return found, errors.New("granting a directory needs Linux 5.12 or newer; upgrade the node's kernel")
	}
	root, mounts, err := open(r.Directory, mountPoints, reserved)
	if err != nil {
		return found, err
	}
	defer root.Close()
	holder := mounts.holder(r.Directory)
	found.MountPoint, found.Identity = holder.Mountpoint, mounts.identity(r.Directory)
	if holder.Mountpoint != "/" { // the root may boot from another snapshot
		found.MountRoot = holder.Root
	}
	warn := func(format string, args ...any) {
		found.Warnings = append(found.Warnings, fmt.Sprintf(format, args...))
	}

	options := strings.Split(holder.Options+","+holder.VFSOptions, ",")
	switch {
	case !r.Writable:
	case slices.Contains(options, "ro"):
		return found, fmt.Errorf("%q is mounted read-only; mount it for writing, or create a read-only grant", holder.Mountpoint)
	case !slices.Contains(options, "nosuid") || !slices.Contains(options, "nodev"):
		warn("a container's root can leave setuid programs and device files in %q, with which any user of the node could become root; "+
			"give that directory a mount of its own with nosuid,nodev", r.Directory)
	}
	for _, m := range mounts {
		mountPoints = append(mountPoints, m.Mountpoint)
	}
	nested := slices.DeleteFunc(mountPoints, func(name string) bool { return name == r.Directory || !within(name, r.Directory) })
	if len(nested) > 0 {
		warn("containers do not see the file systems that are mounted inside it, such as %q; each needs its own grant", slices.Min(nested))
	}
	if holder.Mountpoint == "/" && isEmpty(r.Directory) {
		warn("%q is empty and on the node's root file system; if a disk belongs there, mount it, and add the node to the grant again", r.Directory)
	}
	return found, nil
}

func isEmpty(directory string) bool {
	file, err := os.OpenFile(directory, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return false
	}
	defer file.Close()
	_, err = file.Readdirnames(1)
	return err == io.EOF
}

// open opens a directory without following links. Those of the mount points that are above it must
// be mounted.
func open(directory string, mountPoints, reserved []string) (*os.File, mountTable, error) {
	// O_DIRECTORY triggers an automounter, so the table is read afterwards.
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
	fd, failure := unix.Openat2(unix.AT_FDCWD, directory, how)
	var root *os.File
	var about unix.Statx_t
	if failure == nil {
		root = os.NewFile(uintptr(fd), directory)
		// statfs(2) is never answered from a cache, so it detects a dead server.
		failure = cmp.Or(unix.Fstatfs(fd, new(unix.Statfs_t)), unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &about))
	}
	all, err := mountinfo.GetMounts(nil)
	mounts := mountTable(all)
	missing := slices.IndexFunc(mountPoints, func(at string) bool { return within(directory, at) && !mounts.isMounted(directory, at) })
	switch holder := mounts.holder(directory); {
	case err != nil:
	case failure == unix.ELOOP:
		err = fmt.Errorf("%q goes through a symbolic link; grant the path that realpath prints, or replace the link with a bind mount", directory)
	case missing >= 0:
		err = fmt.Errorf("the disk at %q is not mounted; mount it on the node", mountPoints[missing])
	case failure == unix.ENOENT:
		err = fmt.Errorf("the node has no directory %q; check the path, and that its disk is mounted", directory)
	case failure == unix.ENOTDIR:
		err = fmt.Errorf("%q is not a directory; grant the directory that contains the file", directory)
	case failure != nil:
		err = unreadable(directory, failure)
	case holder.ID >= 0 && uint64(holder.ID) != about.Mnt_id:
		err = fmt.Errorf("the disk at %q is being mounted or unmounted; try again", holder.Mountpoint)
	default:
		err = checkOverlap(mounts, directory, reserved)
	}
	if err != nil {
		root.Close()
		return nil, nil, err
	}
	return root, mounts, nil
}

func unreadable(directory string, cause error) error {
	return fmt.Errorf("%q does not answer (%v); check its disk or its server on the node", directory, cause)
}

// kernelFileSystems hold no data, and are the same wherever they are mounted.
var kernelFileSystems = []string{"bpf", "cgroup", "cgroup2", "configfs", "debugfs", "devpts", "devtmpfs", "efivarfs", "proc", "securityfs", "sysfs", "tracefs"}

// checkOverlap compares locations instead of paths, so that links and bind mounts hide nothing.
func checkOverlap(mounts mountTable, directory string, reserved []string) error {
	const remedy = "grant a directory that holds only the tenant's data"
	if kind := mounts.holder(directory).FSType; slices.Contains(kernelFileSystems, kind) {
		return fmt.Errorf("%q is on the kernel's file system %s; %s", directory, kind, remedy)
	}
	granted := mounts.locate(directory)
	for _, name := range append(cluster.SystemDirectories(), reserved...) {
		if !filepath.IsAbs(name) {
			continue
		}
		resolved, _ := filepath.EvalSymlinks(name) // it may not exist yet
		// Whoever can write to the parent can also replace a link, or rename what leads to a mount.
		parent := mounts.locate(filepath.Dir(name))
		if at := mounts.locate(cmp.Or(resolved, name)); at.contains(granted) || granted.contains(at) || granted.contains(parent) || within(name, directory) {
			return fmt.Errorf("%q overlaps %q, which belongs to the system, to ciao or to Docker; %s", directory, name, remedy)
		}
	}
	return nil
}
