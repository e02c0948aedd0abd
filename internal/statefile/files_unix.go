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
	return os.OpenFile(name, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW|existing, 0o600)
}

// SyncDirectory makes a rename in a directory survive a power loss.
func SyncDirectory(name string) error {
	directory, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(directory.Sync(), directory.Close())
}
