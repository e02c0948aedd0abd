package prefill

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Suffixes of a shared volume's name.
const (
	// a complete copy whose entries are being moved into the volume
	moving = ".moving"
	// the same directory afterwards; the volume is never filled again
	filled = ".filled"
	locked = ".lock"
)

// FillShared is Fill for a volume that other instances may have mounted, so its directory must not
// be replaced. Callers take turns, the first copy with any files is the only one, and it overwrites
// nothing. After a crash, [Finish] completes the volume.
func FillShared(ctx context.Context, volume string, user User, copying func(into string) (found bool, err error)) error {
	unlock, err := lock(ctx, volume)
	if err != nil {
		return err
	}
	defer unlock()
	if err := moveIn(volume); err != nil {
		return err
	}
	if empty, err := Empty(volume); err != nil || !empty || exists(volume+filled) {
		return err
	}
	into, found, err := stage(volume, copying)
	defer os.RemoveAll(into)
	if err != nil {
		return err
	}
	if empty, err := Empty(volume); err != nil || !empty {
		return err // a sharer has written to it in the meantime
	}
	if nothing, err := Empty(into); err != nil {
		return err
	} else if nothing {
		return claim(volume, into, found, user)
	}
	if err := errors.Join(admit(into, user), precopy.Flush(into)); err != nil {
		return err
	}
	if err := os.Rename(into, volume+moving); err != nil {
		return err
	}
	return moveIn(volume)
}

// Finish completes a FillShared that is moving files into a volume, or was interrupted then.
// Call it before anybody uses the volume.
func Finish(ctx context.Context, volume string) error {
	if !exists(volume + moving) {
		return nil
	}
	unlock, err := lock(ctx, volume)
	if err != nil {
		return err
	}
	defer unlock()
	return moveIn(volume)
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return !errors.Is(err, fs.ErrNotExist)
}

func lock(ctx context.Context, volume string) (unlock func(), err error) {
	file := flock.New(volume + locked)
	if _, err := file.TryLockContext(ctx, 20*time.Millisecond); err != nil {
		return nil, err
	}
	return func() { _ = file.Unlock() }, nil // that closes the file, which cannot leave it locked
}

// claim gives a volume for which there are no files the owner and mode that the image and the user
// need. Only the first sharer that needs any gets them, because it may be running.
func claim(volume, image string, found bool, user User) error {
	info, err := os.Stat(volume)
	if err != nil {
		return err
	}
	if int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() || info.Mode() != fs.ModeDir|0o755 {
		return nil
	}
	if found {
		if err := copyMetadata(image, volume); err != nil {
			return err
		}
	}
	return admit(volume, user)
}

func copyMetadata(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	info, err := source.Stat()
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return errors.Join(os.Chown(to, int(owner.Uid), int(owner.Gid)), os.Chmod(to, info.Mode()), xattr.Copy(source, to))
}

// moveIn moves the entries of a complete copy into the volume, except those whose names a sharer
// has taken. It can be repeated.
func moveIn(volume string) error {
	from, parent := volume+moving, filepath.Dir(volume)
	entries, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, statefile.SyncDirectory(parent), copyMetadata(from, volume)); err != nil {
		return err
	}
	for _, entry := range entries {
		name := filepath.Join(from, entry.Name())
		err := moveNew(name, filepath.Join(volume, entry.Name()))
		if errors.Is(err, fs.ErrExist) {
			err = os.RemoveAll(name)
		}
		if err != nil {
			return err
		}
	}
	if err := statefile.SyncDirectory(volume); err != nil {
		return err
	}
	return errors.Join(os.Rename(from, volume+filled), statefile.SyncDirectory(parent))
}

// moveNew renames a file, unless the new name exists. Some file systems, such as NFS, cannot do
// that in one step.
func moveNew(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	switch {
	case !errors.Is(err, unix.EINVAL):
		return os.NewSyscallError("rename "+from, err)
	case exists(to):
		return fs.ErrExist
	}
	return os.Rename(from, to)
}
