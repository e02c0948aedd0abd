// Package subpath lets a runtime mount a file or directory inside a volume or a grant.
//
// A tenant controls the volume's content, and can replace any part of a path with a symbolic link
// at any time. So a runtime never gets a path inside a volume. [Stage] opens the subpath without
// leaving the volume, and bind-mounts that descriptor at [Source], where only root can write. The
// staging mount exists only during the calls that need it. At other times Source does not exist, so
// a start that the driver did not make fails. [Collect] removes what a killed process left.
package subpath

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Root has a directory for each staging mount. It is apart from the directories that are removed
// recursively, because such a removal would descend into a tenant's data.
const Root = "/run/ciao-subpaths"

// Entries of a staging directory.
const (
	mountPoint = "mount"
	lockFile   = "lock" // held by the process that uses the mount
)

// Source is the path from which an instance's volume is mounted.
func Source(instance string, v driver.Volume) string {
	if v.Subpath == "" {
		return v.Place.Directory
	}
	return source(instance, v.Place.Directory+"\x00"+v.Subpath)
}

func source(instance, what string) string {
	sum := sha256.Sum256([]byte(what))
	return filepath.Join(Root, fmt.Sprintf("%s-%x", instance, sum[:16]), mountPoint)
}

// staging is a mount that concurrent calls share, such as a start and a copy.
type staging struct {
	lock  *flock.Flock
	users int
}

var (
	mu     sync.Mutex
	staged = map[string]*staging{} // by directory
)

// Stage makes the sources of volumes with a subpath exist until release is called.
func Stage(instance string, volumes []driver.Volume) (release func(), err error) {
	var held []string
	release = func() {
		for _, directory := range held {
			unstage(directory)
		}
	}
	for _, v := range volumes {
		if v.Subpath == "" {
			continue
		}
		directory := filepath.Dir(Source(instance, v))
		if err := stageVolume(directory, v); err != nil {
			release()
			return nil, err
		}
		held = append(held, directory)
	}
	return release, nil
}

// With calls do while the volumes are staged.
func With(instance string, volumes []driver.Volume, do func() error) error {
	release, err := Stage(instance, volumes)
	if err != nil {
		return err
	}
	defer release()
	return do()
}

func stageVolume(directory string, v driver.Volume) error {
	file, err := open(v, nil)
	if err != nil {
		return err
	}
	defer file.Close()
	err = stage(directory, file, func(point string) error {
		return unix.Mount(fmt.Sprintf("/proc/self/fd/%d", file.Fd()), point, "", unix.MS_BIND, "")
	})
	return driver.Classify(cluster.Wrap(err, "volume %s: mount the subpath %q", v.Name, v.Subpath))
}

// stage has attach mount a file or directory in a staging directory, unless it is mounted there.
func stage(directory string, file *os.File, attach func(point string) error) error {
	mu.Lock()
	defer mu.Unlock()
	if staged[directory] == nil {
		lock, err := mount(file, directory, attach)
		if err != nil {
			return err
		}
		staged[directory] = &staging{lock: lock}
	}
	staged[directory].users++
	return nil
}

func unstage(directory string) {
	mu.Lock()
	defer mu.Unlock()
	s := staged[directory]
	if s.users--; s.users == 0 {
		delete(staged, directory)
		_ = remove(directory, s.lock) // Collect tries again
	}
}

// mount creates a staging directory, locks it, and mounts a file or directory in it.
func mount(file *os.File, directory string, attach func(point string) error) (*flock.Flock, error) {
	var about unix.Statx_t // from the cache, because the file system may hang while mu is locked
	err := unix.Statx(int(file.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &about)
	if err = errors.Join(err, collect(directory), os.MkdirAll(directory, 0o700)); err != nil {
		return nil, err
	}
	lock := flock.New(filepath.Join(directory, lockFile))
	if locked, err := lock.TryLock(); !locked {
		return nil, errors.Join(errors.New("another process is using its mount point"), err)
	}
	point := filepath.Join(directory, mountPoint)
	if about.Mode&unix.S_IFMT == unix.S_IFDIR {
		err = os.Mkdir(point, 0o700)
	} else {
		err = unix.Mknod(point, unix.S_IFREG|0o600, 0)
	}
	if err == nil {
		err = attach(point)
	}
	if err != nil {
		return nil, errors.Join(err, remove(directory, lock))
	}
	return lock, nil
}

// Collect removes the staging mounts whose processes have died.
func Collect() error {
	entries, err := os.ReadDir(Root)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	mu.Lock()
	defer mu.Unlock()
	for _, entry := range entries {
		err = errors.Join(err, collect(filepath.Join(Root, entry.Name())))
	}
	_ = os.Remove(Root) // unless it is in use
	return err
}

// collect removes a staging directory, unless it is locked or missing.
func collect(directory string) error {
	lock := flock.New(filepath.Join(directory, lockFile))
	locked, err := lock.TryLock()
	if locked {
		err = remove(directory, lock)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// remove removes a locked staging directory, never recursively. It renames it first, so that a
// runtime that is still starting an instance cannot mount the bare mount point.
func remove(directory string, lock *flock.Flock) error {
	defer lock.Close()
	gone := filepath.Join(Root, "gone-"+rand.Text())
	if err := os.Rename(directory, gone); err != nil {
		return err
	}
	point := filepath.Join(gone, mountPoint)
	// If either fails, the last removal reports it.
	_ = unix.Unmount(point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	_, _ = os.Remove(point), os.Remove(filepath.Join(gone, lockFile))
	return os.Remove(gone)
}
