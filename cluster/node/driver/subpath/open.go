package subpath

import (
	"errors"
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Missing reports whether a volume has a subpath that does not exist yet.
func Missing(v driver.Volume) bool {
	if v.Subpath == "" {
		return false
	}
	file, err := inVolume(v, func(t tree) (*os.File, error) { return t.open(v.Subpath) })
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
	file, err := inVolume(v, func(t tree) (*os.File, error) { return t.openOrMake(v.Subpath, owner) })
	return mountable(file, err, "volume", v.Name, v.Subpath)
}

// tree is an open directory that no path may leave.
type tree struct {
	root    *os.File
	resolve uint64 // further RESOLVE flags of openat2(2)
}

func inVolume(v driver.Volume, open func(tree) (*os.File, error)) (*os.File, error) {
	root, err := os.OpenFile(v.Place.Directory, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return open(tree{root: root})
}

// mountable checks the result of opening a subpath of a volume or grant, and rewords its error.
func mountable(file *os.File, err error, noun, name, subpath string) (*os.File, error) {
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
		problem = "goes through a symbolic link that is absolute or leaves the " + noun
	case errors.Is(err, unix.ELOOP), errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENAMETOOLONG):
		problem = "goes through a broken symbolic link"
	case errors.Is(err, unix.ENOTDIR):
		problem = "is below a file"
	default:
		return nil, driver.Classify(fmt.Errorf("%s %s: open the subpath %q: %w", noun, name, subpath, err))
	}
	return nil, fmt.Errorf("%w: the subpath %q of %s %s %s; correct that in the %s, or choose another subpath",
		cluster.ErrInvalid, subpath, noun, name, problem, noun)
}

func (t tree) openOrMake(name string, owner *unix.Stat_t) (*os.File, error) {
	file, err := t.open(name)
	if !errors.Is(err, unix.ENOENT) || path.Dir(name) == name {
		return file, err
	}
	parent, err := t.openOrMake(path.Dir(name), owner)
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	if err := makeDirectory(int(parent.Fd()), path.Base(name), owner); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, err
	}
	return t.open(name)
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
	err = errors.Join(unix.Fchown(fd, int(owner.Uid), int(owner.Gid)), unix.Fchmod(fd, 0o755))
	if errors.Is(err, unix.EPERM) { // FAT has no owners, and an NFS server may not trust root
		return nil
	}
	return err
}

// maxAttempts bounds the retries of a look-up that the kernel abandons because of a rename.
const maxAttempts = 32

// open has the kernel resolve a path in one step, and refuse whatever leaves the tree.
func (t tree) open(name string) (*os.File, error) {
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS | t.resolve}
	for attempt := 1; ; attempt++ {
		fd, err := unix.Openat2(int(t.root.Fd()), name, how)
		if err == nil {
			return os.NewFile(uintptr(fd), name), nil
		}
		if err != unix.EAGAIN && err != unix.EINTR || attempt == maxAttempts {
			return nil, err
		}
	}
}
