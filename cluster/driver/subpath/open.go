package subpath

import (
	"errors"
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
)

// Missing reports whether a volume has a subpath that does not exist yet.
func Missing(v driver.Volume) bool {
	if v.Subpath == "" {
		return false
	}
	file, err := beneath(v.Place.Directory, v.Subpath)
	if err == nil {
		file.Close()
	}
	return errors.Is(err, unix.ENOENT)
}

// Make creates the missing subpaths of volumes as directories of a user.
func Make(volumes []driver.Volume, uid, gid int) error {
	for _, v := range volumes {
		if v.Subpath == "" {
			continue
		}
		file, err := open(v, &unix.Stat_t{Uid: uint32(uid), Gid: uint32(gid)})
		if err != nil {
			return err
		}
		file.Close()
	}
	return nil
}

// open returns an O_PATH descriptor of a volume's subpath, which it creates if necessary. New
// directories get the UID and GID of owner, or those of their parent if owner is nil.
func open(v driver.Volume, owner *unix.Stat_t) (*os.File, error) {
	file, err := openOrMake(v.Place.Directory, v.Subpath, owner)
	if err == nil {
		var info os.FileInfo
		if info, err = file.Stat(); err == nil && (info.IsDir() || info.Mode().IsRegular()) {
			return file, nil
		}
		file.Close()
	}
	var problem string
	switch {
	case err == nil:
		problem = "is neither a regular file nor a directory"
	case errors.Is(err, unix.EXDEV):
		problem = "goes through a symbolic link that is absolute or leaves the volume"
	case errors.Is(err, unix.ELOOP), errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENAMETOOLONG):
		problem = "goes through a broken symbolic link"
	case errors.Is(err, unix.ENOTDIR):
		problem = "is below a file"
	default:
		return nil, driver.Classify(fmt.Errorf("volume %s: open the subpath %q: %w", v.Name, v.Subpath, err))
	}
	return nil, fmt.Errorf("%w: the subpath %q of volume %s %s; correct that in the volume, or choose another subpath",
		cluster.ErrInvalid, v.Subpath, v.Name, problem)
}

func openOrMake(volume, name string, owner *unix.Stat_t) (*os.File, error) {
	file, err := beneath(volume, name)
	if !errors.Is(err, unix.ENOENT) || path.Dir(name) == name {
		return file, err
	}
	parent, err := openOrMake(volume, path.Dir(name), owner)
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	if err := makeDirectory(int(parent.Fd()), path.Base(name), owner); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, err
	}
	return beneath(volume, name)
}

// makeDirectory follows no link, not even one that replaces the new directory.
func makeDirectory(parent int, name string, owner *unix.Stat_t) error {
	if owner == nil {
		owner = new(unix.Stat_t)
		if err := unix.Fstat(parent, owner); err != nil {
			return err
		}
	}
	if err := unix.Mkdirat(parent, name, 0o755); err != nil {
		return err
	}
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return errors.Join(unix.Fchown(fd, int(owner.Uid), int(owner.Gid)), unix.Fchmod(fd, 0o755))
}

// maxAttempts bounds the retries of a look-up that the kernel abandons because of a rename.
const maxAttempts = 32

// beneath has the kernel resolve a path in one step, and refuse whatever leaves the volume.
func beneath(volume, name string) (*os.File, error) {
	root, err := os.OpenFile(volume, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS}
	for attempt := 1; ; attempt++ {
		fd, err := unix.Openat2(int(root.Fd()), name, how)
		if err == nil {
			return os.NewFile(uintptr(fd), name), nil
		}
		if err != unix.EAGAIN && err != unix.EINTR || attempt == maxAttempts {
			return nil, err
		}
	}
}
