// Package xattr gives files the extended attributes of a tenant's archive or image. It sets only
// those that a container could set itself: user.*, ACLs and capabilities. The others, such as
// trusted.* and the labels of security modules, belong to the node. Start reading at [Set].
package xattr

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

const (
	userPrefix = "user."
	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default"
	capability = "security.capability"
)

func isACL(name string) bool { return name == accessACL || name == defaultACL }

func allowed(name string) bool {
	return strings.HasPrefix(name, userPrefix) || isACL(name) || name == capability
}

// Set applies the allowed attributes to a file, ignores the others, and removes inherited ACLs.
// Call it after chown, which clears capabilities. An attribute that the file system refuses is
// omitted, unless it is an ACL, because the mode alone may grant more access.
func Set(file *os.File, attributes map[string]string) error {
	fd := int(file.Fd())
	for _, name := range []string{accessACL, defaultACL} { // first, because an inode has little room
		if value := attributes[name]; value == "" {
			_ = unix.Fremovexattr(fd, name) // the file system may have no ACLs
		} else if err := unix.Fsetxattr(fd, name, []byte(value), 0); errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
			return err
		} else if err != nil {
			return fmt.Errorf("%w: the node's file system refuses its ACL (%v); remove that with `setfacl -b`", cluster.ErrInvalid, err)
		}
	}
	for name, value := range attributes {
		if allowed(name) && !isACL(name) {
			_ = unix.Fsetxattr(fd, name, []byte(value), 0)
		}
	}
	return nil
}

// Copy calls [Set] for the file or directory at a path, with the attributes of an open one.
func Copy(from *os.File, to string) error {
	fd := int(from.Fd())
	names, err := read(func(buffer []byte) (int, error) { return unix.Flistxattr(fd, buffer) })
	if names == "" {
		return err
	}
	attributes := map[string]string{}
	for name := range strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00") {
		if attributes[name], err = read(func(buffer []byte) (int, error) { return unix.Fgetxattr(fd, name, buffer) }); err != nil {
			return err
		}
	}
	file, err := os.OpenFile(to, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	return Set(file, attributes)
}

// read makes a system call twice: for the size of its result, and for the result.
func read(call func(buffer []byte) (int, error)) (string, error) {
	size, err := call(nil)
	if size == 0 || errors.Is(err, unix.EOPNOTSUPP) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	buffer := make([]byte, size)
	size, err = call(buffer)
	return string(buffer[:max(size, 0)]), err
}
