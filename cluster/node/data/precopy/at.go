package precopy

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

func fd(file *os.File) int { return int(file.Fd()) }

// procPath returns a path to an open file, for calls that take no descriptor.
func procPath(descriptor int) string { return "/proc/self/fd/" + strconv.Itoa(descriptor) }

func openAt(directory int, name string, flags int) (*os.File, error) {
	descriptor, err := unix.Openat(directory, name, flags|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(descriptor), "file"), nil
}

func openDirectory(parent int, name string) (*os.File, error) {
	return openAt(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_NOATIME)
}

// makeDirectory opens a directory. It creates a missing one, replacing any other file of that name.
func makeDirectory(parent int, name string) (directory *os.File, made bool, err error) {
	if directory, err = openDirectory(parent, name); !errors.Is(changed(err), errChanged) {
		return directory, false, err
	}
	if err := remove(parent, name); err != nil {
		return nil, false, err
	}
	if err := unix.Mkdirat(parent, name, 0o700); err != nil {
		return nil, false, err
	}
	directory, err = openDirectory(parent, name)
	return directory, true, err
}

// create makes an empty regular file, a symbolic link to linkTarget, or a special file. It opens
// the last two with O_PATH.
func create(directory int, name string, kind uint32, device uint64, linkTarget string) (_ *os.File, err error) {
	switch kind {
	case unix.S_IFIFO, unix.S_IFSOCK, unix.S_IFCHR, unix.S_IFBLK:
		err = unix.Mknodat(directory, name, kind|0o600, int(device))
	case unix.S_IFLNK:
		err = unix.Symlinkat(linkTarget, directory, name)
	default:
		return openAt(directory, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
	}
	if err != nil {
		return nil, err
	}
	return openAt(directory, name, unix.O_PATH|unix.O_NOFOLLOW)
}

func statAt(directory int, name string) (*unix.Stat_t, error) {
	var info unix.Stat_t
	return &info, unix.Fstatat(directory, name, &info, unix.AT_SYMLINK_NOFOLLOW)
}

// remove recursively removes an entry of the copy, if it exists.
func remove(directory int, name string) error {
	switch err := unix.Unlinkat(directory, name, 0); {
	case errors.Is(err, unix.EISDIR):
		return os.RemoveAll(procPath(directory) + "/" + name)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return err
	}
}

// eachName calls do for the names in a directory that was just opened, a few at a time.
func eachName(directory *os.File, do func(name string) error) error {
	for {
		names, err := directory.Readdirnames(64)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return changed(err) // ENOENT: the directory was removed
		}
		for _, name := range names {
			if err := do(name); err != nil {
				return err
			}
		}
	}
}
