// Package netns makes, finds, enters and removes network namespaces. Work in a namespace runs on a
// thread of its own that ends afterwards, so no other goroutine ever runs in the wrong namespace.
// Start reading at [Make] and [Inside].
package netns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// Directory is where `ip netns` and other programs look for named namespaces.
const Directory = "/run/netns"

// Path is where the namespace of the given name is mounted.
func Path(name string) string { return filepath.Join(Directory, name) }

// Open opens the namespace at path; empty is the process's own.
func Open(path string) (*os.File, error) {
	if path == "" {
		path = "/proc/self/ns/net"
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open the network namespace: %w", err)
	}
	var stat unix.Statfs_t
	if err := unix.Fstatfs(int(file.Fd()), &stat); err != nil || stat.Type != unix.NSFS_MAGIC {
		return nil, errors.Join(fmt.Errorf("%s is not a network namespace: %w", path, cluster.ErrConflict), file.Close())
	}
	return file, nil
}

// Inside runs f in the namespace, on a thread of its own. Sockets and processes that f starts stay
// in the namespace, but goroutines run outside it. The thread ends afterwards, because it stays
// locked.
func Inside(namespace *os.File, f func() error) error {
	var err error
	OnThreadOfItsOwn(func() {
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			err = fmt.Errorf("enter the network namespace: %w", err)
			return
		}
		err = f()
	})
	return err
}

// InsidePath runs f in the namespace at path, like Inside; empty is the process's own.
func InsidePath(path string, f func() error) error {
	namespace, err := Open(path)
	if err != nil {
		return err
	}
	defer namespace.Close()
	return Inside(namespace, f)
}

// OnThreadOfItsOwn runs f on a thread that ends with f. It avoids the process's first thread, which
// cannot end, and whose namespace counts as the whole process's (/proc/PID/ns). While that thread
// is blocked here, the next goroutine gets another one.
func OnThreadOfItsOwn(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			OnThreadOfItsOwn(f)
			runtime.UnlockOSThread()
			return
		}
		f()
	}()
	<-done
}

// Make makes a named namespace, or opens an existing one. It runs prepare inside before the
// namespace gets its name, so that nobody finds it half-made.
func Make(name string, prepare func(namespace *os.File) error) (*os.File, error) {
	path := Path(name)
	if file, err := Open(path); err == nil {
		return file, nil
	}
	file, err := New()
	if err != nil {
		return nil, err
	}
	if err := prepare(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	err = place(func() error { return errors.Join(ready(), mount(file, path)) })
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// New makes a namespace without a name. It lasts as long as the returned file, or a process inside.
func New() (*os.File, error) {
	var file *os.File
	var err error
	OnThreadOfItsOwn(func() {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			err = fmt.Errorf("make a network namespace; this needs root: %w", err)
			return
		}
		file, err = os.Open("/proc/thread-self/ns/net")
	})
	return file, err
}

func mount(file *os.File, path string) error {
	target, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE, 0)
	if err == nil {
		target.Close()
		err = unix.Mount(fmt.Sprintf("/proc/self/fd/%d", file.Fd()), path, "none", unix.MS_BIND, "")
	}
	return cluster.Wrap(err, "name the network namespace %s", path)
}

// Remove removes the name of a namespace. The namespace itself ends when nobody uses it.
func Remove(name string) error {
	return place(func() error {
		path := Path(name)
		if err := unmount(path); err != nil {
			return err
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the network namespace: %w", err)
		}
		return vacate()
	})
}

// unmount removes every mount from a path. There may be two after a crash.
func unmount(path string) error {
	for {
		if err := unix.Unmount(path, unix.MNT_DETACH); errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
			return nil
		} else if err != nil {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
	}
}

// Same reports whether path is the namespace.
func Same(file *os.File, path string) bool {
	have, err := file.Stat()
	if err != nil {
		return false
	}
	now, err := os.Stat(path)
	return err == nil && os.SameFile(have, now)
}

// The directory of named namespaces must be a shared mount, as ip(8) makes it. Otherwise the first
// `ip netns` would mount the directory over itself, and our namespaces below could be seen but not
// removed. This file says that we made the mount, so that it is removed with the last namespace.
const note = "/run/ciao/netns"

// place runs f while no other process of ciao changes the directory.
func place(f func() error) error {
	if err := os.MkdirAll(Directory, 0o755); err != nil {
		return fmt.Errorf("make the directory for namespaces: %w", err)
	}
	lock := flock.New(Directory, flock.SetFlag(os.O_RDONLY))
	if err := lock.Lock(); err != nil {
		return fmt.Errorf("lock the directory for namespaces: %w", err)
	}
	defer lock.Close()
	return f()
}

// ready makes the directory a shared mount if it is not one.
func ready() error {
	err := unix.Mount("", Directory, "none", unix.MS_SHARED|unix.MS_REC, "")
	if !errors.Is(err, unix.EINVAL) {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(note), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(note, nil, 0o644); err != nil {
		return err
	}
	if err := unix.Mount(Directory, Directory, "none", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("prepare %s: %w", Directory, err)
	}
	return unix.Mount("", Directory, "none", unix.MS_SHARED|unix.MS_REC, "")
}

// vacate removes the mount when the last namespace is gone, whoever made that.
func vacate() error {
	if _, err := os.Stat(note); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	entries, err := os.ReadDir(Directory)
	if err != nil || len(entries) > 0 {
		return err
	}
	if err := unmount(Directory); err != nil {
		return err
	}
	if err := os.Remove(note); err != nil {
		return err
	}
	os.Remove(filepath.Dir(note)) // succeeds only when it is empty
	return nil
}
