package ceph

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
)

// mappingsRoot has a directory for each node of the machine. It is apart from the directories that
// are removed recursively, because such a removal would descend into tenants' data.
const mappingsRoot = "/run/ciao-ceph"

// mapping is the directory of an image that is mapped on the node. It is named after a volume, or
// at random for a temporary use.
//
//	mount/files/   the volume's directory; it is missing, not empty, unless the image is mounted
//	mount/probe    gets the test writes
//	mount.json     exists while the mount is complete
//
// The mappers keep their own files there, too.
type mapping string

func (d *Driver) mapping(name string) mapping { return mapping(filepath.Join(d.root, name)) }

func (m mapping) path(name string) string { return filepath.Join(string(m), name) }
func (m mapping) point() string           { return m.path("mount") }
func (m mapping) probe() string           { return m.path("mount/probe") }
func (m mapping) record() string          { return m.path("mount.json") }
func (m mapping) place() storage.Place    { return local.PlaceIn(m.point(), cluster.ContentFiles) }

// mapper makes an image a block device. Each device has its own Ceph client, so that fencing one
// volume cuts off no other.
type mapper interface {
	available() bool
	// attach returns the open device. Close it once it is mounted.
	attach(ctx context.Context, d *Driver, m mapping, image string, readOnly bool) (*os.File, error)
	// refresh makes a device as large as its image.
	refresh(ctx context.Context, m mapping, device string, bytes int64) error
	// detach undoes attach, even an interrupted one. It does nothing to another mapper's mapping.
	detach(ctx context.Context, m mapping) error
}

var allMappers = []mapper{kernelMapper{}, fuseMapper{}}

func mapperOf(device string) mapper {
	if strings.HasPrefix(device, kernelDevices) {
		return kernelMapper{}
	}
	return fuseMapper{}
}

// CanMount reports whether the node has all that it needs to mount file systems.
func (d *Driver) CanMount() bool {
	_, err := exec.LookPath("mke2fs")
	return err == nil && slices.ContainsFunc(d.mappers, mapper.available)
}

var errCannotMount = fmt.Errorf("%w: the node cannot mount volumes in Ceph; install e2fsprogs, and the kernel module rbd or qemu-storage-daemon", cluster.ErrInvalid)

// withDevice maps an image, and calls use. The mapping stays unless there is an error. If ctx ends,
// it tries to fail the I/O that use waits for.
func (d *Driver) withDevice(ctx context.Context, m mapping, image string, readOnly bool, use func(device string) error) error {
	device, err := d.attach(ctx, m, image, readOnly)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, m.abort)
	err = use(device.Name())
	_ = device.Close() // nothing was written through it
	if !stop() {
		m.abort() // the other call may not have finished
		err = context.Cause(ctx)
	}
	if err != nil {
		return errors.Join(err, m.remove(context.WithoutCancel(ctx)))
	}
	return nil
}

// attach maps an image with the first mapper that works. An old kernel may be unable to talk to a
// new Ceph.
func (d *Driver) attach(ctx context.Context, m mapping, image string, readOnly bool) (device *os.File, err error) {
	err = errCannotMount
	for _, mapper := range d.mappers {
		if !mapper.available() {
			continue
		}
		if err := os.MkdirAll(m.point(), 0o700); err != nil {
			return nil, err
		}
		if device, err = mapper.attach(ctx, d, m, image, readOnly); err == nil {
			return device, nil
		}
		m.abort()
		if left := m.remove(context.WithoutCancel(ctx)); left != nil || ctx.Err() != nil {
			return nil, errors.Join(err, left)
		}
	}
	return nil, err
}

// abort fails all present and future I/O of a mapping, unless the kernel has mapped it.
func (m mapping) abort() { _ = daemonOf(m).Signal(unix.SIGKILL) } // remove reports a daemon that remains

// mounted does no I/O.
func (m mapping) mounted() bool {
	var own, parent unix.Stat_t
	return unix.Stat(m.point(), &own) == nil && unix.Stat(string(m), &parent) == nil && own.Dev != parent.Dev
}

// sync flushes the file system. A test write follows, because sync of older uutils ignores errors.
func (m mapping) sync(ctx context.Context) error {
	if err := system(ctx, "sync", "-f", m.point()); err != nil {
		return err
	}
	if err := m.writeProbe(ctx, "notrunc,nocreat"); isIOError(err) {
		return err
	}
	return nil
}

// remove unmounts and unmaps an image, from any state. It blocks while Ceph does.
func (m mapping) remove(ctx context.Context) error {
	if err := removeFile(m.record()); err != nil {
		return err
	}
	if m.mounted() {
		if err := system(ctx, "umount", "--lazy", m.point()); err != nil {
			return err
		}
	}
	// This also detaches the mount from the namespaces that have copied it.
	if _, err := os.Lstat(m.point()); err == nil {
		if err := system(ctx, "rmdir", m.point()); err != nil {
			return err
		}
	}
	for _, mapper := range allMappers {
		if err := mapper.detach(ctx, m); err != nil {
			return err
		}
	}
	return os.RemoveAll(string(m)) // the mount point is gone
}

func removeFile(name string) error {
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// releaseLimit bounds the wait for the last users of an unmounted device, and for a mapper to exit.
const releaseLimit = 5 * time.Second

// whileBusy repeats an attempt for as long as it reports that something is busy, up to
// releaseLimit. It returns the last report.
func whileBusy(attempt func() (busy bool)) bool {
	for deadline := time.Now().Add(releaseLimit); attempt(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			return true
		}
	}
	return false
}

// abandonable calls do, but returns when ctx ends, even if do hangs in the kernel.
func abandonable(ctx context.Context, do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
