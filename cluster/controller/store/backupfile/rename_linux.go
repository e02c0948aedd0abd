package backupfile

import (
	"errors"

	"golang.org/x/sys/unix"
)

// renameNew renames a file without replacing another. File systems that cannot do so support hard
// links (renameat2(2)).
func renameNew(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) {
		return errors.ErrUnsupported
	}
	return err
}
