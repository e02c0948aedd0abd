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
	if value := []byte(versionOf(original).String()); unix.Fsetxattr(file, stampName, value, 0) == unix.EBADF { // O_PATH
		_ = unix.Setxattr(procPath(file), stampName, value, 0)
	}
}

// attributeBuffer has maxAttribute bytes.
type attributeBuffer []byte

// metadata is what a copy keeps of a file besides its content.
type metadata struct {
	info       *unix.Stat_t // owner, mode and times
	attributes []string     // names of the extended attributes, which include ACLs
	// value is called once for each attribute, in order. It returns ENODATA for a removed one.
	value   func(name string) ([]byte, error)
	lenient bool // see requires
}

// requires reports whether a copy fails if an attribute cannot be set or removed. An ACL is always
// required, because the mode alone may grant more.
func (m metadata) requires(attribute string) bool {
	return !m.lenient || strings.HasPrefix(attribute, "system.posix_acl_")
}

// read returns the metadata of an open file. A procPath resolves to the file itself, even if that
// is a symbolic link.
func (b attributeBuffer) read(file int, info *unix.Stat_t) (metadata, error) {
	names, err := b.list(file)
	return metadata{info: info, attributes: names, value: func(name string) ([]byte, error) {
		size, err := unix.Getxattr(procPath(file), name, b)
		return b[:max(size, 0)], err
	}}, err
}

// apply gives metadata to an open file, which is name in target. It sets the owner first, because
// chown clears capabilities and the set-id bits.
func (b attributeBuffer) apply(m metadata, to, target int, name string) error {
	err := unix.Fchownat(to, "", int(m.info.Uid), int(m.info.Gid), unix.AT_EMPTY_PATH)
	if err == nil {
		err = b.applyAttributes(m, to)
	}
	if err == nil && kind(m.info) != unix.S_IFLNK {
		err = unix.Fchmodat(target, name, m.info.Mode&0o7777, 0)
	}
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(target, name, []unix.Timespec{m.info.Atim, m.info.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
}

// applyAttributes also removes other attributes, such as an ACL that the copy has inherited.
func (b attributeBuffer) applyAttributes(m metadata, to int) error {
	present, err := b.list(to)
	if err != nil {
		return err
	}
	for _, name := range present {
		if name != selinuxLabel && !slices.Contains(m.attributes, name) {
			if err := unix.Removexattr(procPath(to), name); err != nil && m.requires(name) {
				return fmt.Errorf("remove the attribute %.60q: %w", name, err)
			}
		}
	}
	for _, name := range m.attributes {
		value, err := m.value(name)
		if err == nil {
			err = unix.Setxattr(procPath(to), name, value, 0)
		}
		// ENODATA: it has just been removed, which the ctime shows
		if err != nil && m.requires(name) && !errors.Is(err, unix.ENODATA) && (name != selinuxLabel || !errors.Is(err, unix.EOPNOTSUPP)) {
			return fmt.Errorf("the attribute %.60q: %w", name, err)
		}
	}
	return nil
}

// list returns the names of a file's attributes, without the stamp.
func (b attributeBuffer) list(file int) ([]string, error) {
	size, err := unix.Flistxattr(file, b[:1])                      // the kernel allocates the whole buffer, and most files have none
	if errors.Is(err, unix.ERANGE) || errors.Is(err, unix.EBADF) { // EBADF: O_PATH
		size, err = unix.Listxattr(procPath(file), b)
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return splitAttributes(b[:size]), nil
}

func splitAttributes(list []byte) []string {
	return slices.DeleteFunc(strings.Split(string(list), "\x00"), func(name string) bool { return name == "" || name == stampName })
}
