//go:build unix

package statefile

import (
	"errors"
	"os"
	"syscall"
)

// openPrivate creates a file with mode 0600. existing is os.O_EXCL or os.O_TRUNC. It follows no
// symbolic link, because root also writes to the directories of unprivileged daemons.
func openPrivate(name string, existing int) (*os.File, error) {
	return open(name, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW|existing)
}

// open is os.OpenFile without its five system calls that try to add the file to the poller.
func open(name string, flags int) (*os.File, error) {
	for {
		fd, err := syscall.Open(name, flags|syscall.O_CLOEXEC, 0o600)
		if err == nil {
			return os.NewFile(uintptr(fd), name), nil
		} else if err != syscall.EINTR {
			return nil, &os.PathError{Op: "open", Path: name, Err: err}
		}
	}
}

// SyncDirectory makes a rename in a directory survive a power loss.
func SyncDirectory(name string) error {
	directory, err := open(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	return errors.Join(directory.Sync(), directory.Close())
}

// rename is os.Rename without its look at the target, which is never a directory.
func rename(from, to string) error {
	for {
		if err := syscall.Rename(from, to); err != syscall.EINTR {
			return err
		}
	}
}
