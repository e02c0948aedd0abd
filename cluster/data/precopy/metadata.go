package precopy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// stampName is the extended attribute in which a copy records the version of its source.
	// Programs without CAP_SYS_ADMIN, such as restic in its sandbox, cannot see it.
	stampName    = "trusted.ciao.version"
	selinuxLabel = "security.selinux"
	maxAttribute = 64 << 10 // of a value, and of the list of names (xattr(7))
)

// version identifies the current state of a file.
func version(info *unix.Stat_t) string {
	return fmt.Sprintf("%x.%x.%x.%x", info.Dev, info.Ino, info.Ctim.Nano(), info.Size)
}

// stampOf returns the source version that a copy has recorded, or "" if there is none.
func stampOf(path string) string {
	var value [80]byte
	size, err := unix.Lgetxattr(path, stampName, value[:])
	if err != nil {
		return ""
	}
	return string(value[:size])
}

// stamp records the version of a copy. If it cannot, the next pass copies the file again.
func stamp(file int, original *unix.Stat_t) {
	if value := []byte(version(original)); unix.Fsetxattr(file, stampName, value, 0) == unix.EBADF { // O_PATH
		_ = unix.Setxattr(procPath(file), stampName, value, 0)
	}
}

// metadata copies an open file's owner, attributes, mode and times to another, which is name in
// target. It sets the owner first, because chown clears capabilities and the set-id bits.
func (p *pass) metadata(from, to, target int, name string, info *unix.Stat_t) error {
	err := unix.Fchownat(to, "", int(info.Uid), int(info.Gid), unix.AT_EMPTY_PATH)
	if err == nil {
		err = p.attributes(from, to)
	}
	if err == nil && kind(info) != unix.S_IFLNK {
		err = unix.Fchmodat(target, name, info.Mode&0o7777, 0)
	}
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(target, name, []unix.Timespec{info.Atim, info.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
}

// attributes copies extended attributes, which include ACLs. It removes others, such as an ACL that
// the copy has inherited. A procPath resolves to the file itself, even if that is a symbolic link.
func (p *pass) attributes(from, to int) error {
	wanted, err := p.list(from)
	if err != nil {
		return err
	}
	present, err := p.list(to)
	if err != nil {
		return err
	}
	for _, name := range present {
		if name != selinuxLabel && !slices.Contains(wanted, name) {
			if err := unix.Removexattr(procPath(to), name); err != nil {
				return fmt.Errorf("remove the attribute %.60q: %w", name, err)
			}
		}
	}
	for _, name := range wanted {
		size, err := unix.Getxattr(procPath(from), name, p.buffer)
		if err == nil {
			err = unix.Setxattr(procPath(to), name, p.buffer[:size], 0)
		}
		// ENODATA: it has just been removed, which the ctime shows
		if err != nil && !errors.Is(err, unix.ENODATA) && (name != selinuxLabel || !errors.Is(err, unix.EOPNOTSUPP)) {
			return fmt.Errorf("the attribute %.60q: %w", name, err)
		}
	}
	return nil
}

// list returns the names of a file's attributes, without the stamp.
func (p *pass) list(file int) ([]string, error) {
	size, err := unix.Flistxattr(file, p.buffer[:1])               // the kernel allocates the whole buffer, and most files have none
	if errors.Is(err, unix.ERANGE) || errors.Is(err, unix.EBADF) { // EBADF: O_PATH
		size, err = unix.Listxattr(procPath(file), p.buffer)
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(strings.Split(string(p.buffer[:size]), "\x00"), func(name string) bool { return name == "" || name == stampName }), nil
}
