package subpath

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/grant"
)

// HostMount is a mount of a granted directory. It is staged even without a subpath, so that a
// runtime can neither follow a link to it nor write beneath a missing disk.
type HostMount struct {
	Grant    driver.Grant `json:"grant"`
	Subpath  string       `json:"subpath,omitempty"`
	ReadOnly bool         `json:"read_only,omitempty"`
}

// Source is the path from which an instance mounts it. The path depends on every field.
func (m HostMount) Source(instance string) string {
	g := m.Grant
	return source(instance, fmt.Sprintf("grant %q %q %t %q %q %q %t", g.Name, g.Resource.Directory, g.Resource.Writable, g.MountPoint, g.MountRoot, m.Subpath, m.ReadOnly))
}

// Prepare checks that it can be staged. With create, it creates the subpath of a writable mount.
// The grant must not overlap the reserved paths.
func (m HostMount) Prepare(ctx context.Context, reserved []string, create bool) error {
	file, err := grant.Open(ctx, m.Grant, reserved, func(root *os.File) (*os.File, error) { return m.open(root, create) })
	if err != nil {
		return err
	}
	return file.Close()
}

// Stage makes its source exist until release is called.
func (m HostMount) Stage(ctx context.Context, instance string) (release func(), err error) {
	detached, err := grant.Open(ctx, m.Grant, nil, m.clone)
	if err != nil {
		return nil, err
	}
	defer detached.Close()
	directory := filepath.Dir(m.Source(instance))
	err = stage(directory, detached, func(point string) error {
		return unix.MoveMount(int(detached.Fd()), "", unix.AT_FDCWD, point, unix.MOVE_MOUNT_F_EMPTY_PATH)
	})
	if err != nil {
		return nil, m.failed(err)
	}
	return func() { unstage(directory) }, nil
}

func (m HostMount) failed(err error) error {
	return driver.Classify(fmt.Errorf("mount grant %s: %w", m.Grant.Name, err))
}

func (m HostMount) writable() bool { return m.Grant.Resource.Writable && !m.ReadOnly }

// clone returns a detached bind mount without nested mounts. It has its flags before it is
// attached, because a later change would not propagate to other mount namespaces.
func (m HostMount) clone(root *os.File) (*os.File, error) {
	file, err := m.open(root, false)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	fd, err := unix.OpenTree(int(file.Fd()), "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err != nil {
		return nil, m.failed(err)
	}
	flags := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV, Propagation: unix.MS_PRIVATE}
	if !m.writable() {
		flags.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, flags); err != nil {
		return nil, m.failed(errors.Join(err, unix.Close(fd)))
	}
	return os.NewFile(uintptr(fd), file.Name()), nil
}

// open returns an O_PATH descriptor of the subpath. New directories get their parent's owner.
func (m HostMount) open(root *os.File, create bool) (*os.File, error) {
	t, name := tree{root, unix.RESOLVE_NO_XDEV}, cmp.Or(m.Subpath, ".")
	full := filepath.Join(m.Grant.Resource.Directory, name)
	file, err := t.open(name)
	switch {
	case errors.Is(err, unix.EXDEV):
		nested, again := tree{root: root}.open(name)
		if nested.Close(); !errors.Is(again, unix.EXDEV) {
			return nil, fmt.Errorf("%w: %q is on another file system than grant %s; ask an operator for a grant of that one", cluster.ErrInvalid, full, m.Grant.Name)
		}
	case !errors.Is(err, unix.ENOENT):
	case !create:
		return nil, grant.Waiting(m.Grant.Name, fmt.Errorf("%q no longer exists; put it back, or create it again on the node", full))
	case m.writable():
		file, err = t.openOrMake(name, nil)
	case m.Grant.Resource.Writable: // another of the tenant's containers may be about to create it
		return nil, grant.Waiting(m.Grant.Name, fmt.Errorf("%q does not exist, and a read-only mount does not create it; create it, or correct the path", full))
	default:
		return nil, fmt.Errorf("%w: %q does not exist, and grant %s is read-only; correct the path, or ask an operator to create it", cluster.ErrInvalid, full, m.Grant.Name)
	}
	if file, err = mountable(file, err, "grant", m.Grant.Name, name); err == nil || errors.Is(err, cluster.ErrInvalid) {
		return file, err
	}
	errno, _ := errors.AsType[unix.Errno](err)
	return nil, grant.Waiting(m.Grant.Name, fmt.Errorf("%q cannot be opened or created (%v); check its disk and its permissions on the node", full, errno))
}
