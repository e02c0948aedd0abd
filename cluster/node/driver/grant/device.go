package grant

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// CheckDevice describes a character device, or a directory of them, that is about to be granted.
func CheckDevice(name string) (cluster.GrantNode, error) {
	resolved, err := inspectDevice(name)
	return cluster.GrantNode{Identity: resolved}, Refused(err)
}

// FindDevice checks that a granted device, or an entry of a granted directory, is present.
func FindDevice(g driver.Grant, subpath string) error {
	name := filepath.Join(g.Resource.Device, subpath)
	_, err := inspectDevice(name)
	switch {
	case !within(name, g.Resource.Device), errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%w: grant %s is for %q, which has no entry %q; remove the subpath", cluster.ErrInvalid, g.Name, g.Resource.Device, subpath)
	case err != nil:
		return Waiting(g.Name, err)
	}
	return nil
}

// inspectDevice visits what the engine would give to a container: it resolves the path itself, and
// ignores the links in a directory.
func inspectDevice(name string) (resolved string, err error) {
	resolved, err = filepath.EvalSymlinks(name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("the node has no device %q; check the path, and plug the device in or load its driver", name)
	} else if err != nil {
		return "", fmt.Errorf("look up %q: %w", name, err)
	}
	devices, link := 0, ""
	err = filepath.WalkDir(resolved, func(entry string, about fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case about.Type() == fs.ModeDevice:
			return fmt.Errorf("%q is a block device, which cannot be granted; mount it, and grant its directory", entry)
		case cluster.HostResource{Device: entry}.Validate() != nil:
			return fmt.Errorf("%q leads to %q, which cannot be granted; choose another device", name, entry)
		case about.Type()&fs.ModeCharDevice != 0:
			devices++
		case about.Type() == fs.ModeSymlink:
			link = entry
		}
		return nil
	})
	switch {
	case err != nil || devices > 0:
		return resolved, err
	case link != "":
		return "", fmt.Errorf("%q contains only links; grant and use one of them, such as %q", name, link)
	}
	return "", fmt.Errorf("%q neither is nor contains a character device; plug the device in, or load its driver", name)
}
