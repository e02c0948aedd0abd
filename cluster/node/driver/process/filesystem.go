package process

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// view is the file system as a process sees it: a root directory, with files of the node and
// volumes mounted into it.
type view struct {
	root    string
	shared  []string // paths that lead to the node's files
	volumes []driver.Volume
}

// with is the view with more volumes mounted.
func (v view) with(volumes []driver.Volume) view {
	v.volumes = slices.Concat(v.volumes, volumes)
	return v
}

// within says whether a path is a directory or lies below it.
func within(name, directory string) bool {
	return name == directory || strings.HasPrefix(name, directory+"/")
}

// holder returns the volume in which the process sees a path without links.
func (v view) holder(inside string) (driver.Volume, bool) {
	for _, volume := range slices.Backward(v.volumes) { // the last one mounted hides the others
		if within(inside, volume.Target) {
			return volume, true
		}
	}
	return driver.Volume{}, false
}

// outside is the node's path of a file that the process sees under a path without links.
func (v view) outside(inside string) string {
	if volume, found := v.holder(inside); found {
		return volume.Place.Directory + inside[len(volume.Target):]
	}
	for _, shared := range v.shared {
		if within(inside, shared) {
			return inside
		}
	}
	return v.root + inside
}

// leads says whether a directory only exists because something is mounted below it.
func (v view) leads(inside string) bool {
	return slices.ContainsFunc(v.shared, func(shared string) bool { return within(shared, inside) }) ||
		slices.ContainsFunc(v.volumes, func(volume driver.Volume) bool { return within(volume.Target, inside) })
}

// look looks at a path whose directories are no links.
func (v view) look(inside string) (os.FileInfo, error) {
	info, err := os.Lstat(v.outside(inside))
	if missing(err) && v.leads(inside) {
		return os.Lstat(v.root)
	}
	return info, err
}

// maxLinks is as many links as the kernel follows (path_resolution(7)).
const maxLinks = 40

// find follows a path and its links as the process would. real is the path on the node.
func (v view) find(name string) (real string, info os.FileInfo, err error) {
	at, info, err := v.resolve(name)
	return v.outside(at), info, err
}

// resolve returns a path without links, as the process sees it, also if its end is missing.
func (v view) resolve(name string) (inside string, info os.FileInfo, err error) {
	links, at, rest := 0, "/", strings.Split(path.Clean(name), "/")
	info, err = os.Lstat(v.outside(at))
	for len(rest) > 0 && err == nil {
		next := path.Join(at, rest[0])
		rest = rest[1:]
		if info, err = v.look(next); err != nil || info.Mode()&os.ModeSymlink == 0 {
			at = next
			continue
		}
		target, failed := os.Readlink(v.outside(next))
		if links++; failed != nil || links > maxLinks {
			return "", nil, fmt.Errorf("%w: %s is a dangling symbolic link", cluster.ErrInvalid, name)
		}
		if path.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return path.Join(at, path.Join(rest...)), info, err
}

// open opens a regular file; nil when there is none. An image may have anything in its place, such
// as a pipe, which would block a reader. Another instance may be changing a volume, so the kernel
// must keep the look-up inside it.
func (v view) open(name string) *os.File {
	inside, info, err := v.resolve(name)
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	real, open := v.outside(inside), os.OpenFile
	if volume, found := v.holder(inside); found && inside != volume.Target {
		root, err := os.OpenRoot(volume.Place.Directory)
		if err != nil {
			return nil
		}
		defer root.Close()
		real, open = inside[len(volume.Target)+1:], root.OpenFile
	}
	found, err := open(real, unix.O_PATH, 0) // opens no pipe and no device
	if err != nil {
		return nil
	}
	defer found.Close()
	if now, err := found.Stat(); err != nil || !now.Mode().IsRegular() {
		return nil
	}
	file, _ := os.Open(fmt.Sprintf("/proc/self/fd/%d", found.Fd()))
	return file
}

// directory checks that a process can begin in a directory.
func (v view) directory(name string) error {
	_, info, err := v.find(name)
	switch {
	case missing(err):
		return fmt.Errorf("%w: the working directory %s does not exist", cluster.ErrNotFound, name)
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%w: the working directory %s is a file", cluster.ErrInvalid, name)
	}
	return nil
}

// command checks that a command can be executed, as execvp(3) would.
func (v view) command(name, directory, searched string) error {
	if strings.Contains(name, "/") {
		if !path.IsAbs(name) {
			name = path.Join(directory, name)
		}
		return v.executable(name)
	}
	for _, place := range strings.Split(searched, ":") {
		err := v.executable(path.Join("/", place, name))
		if err == nil || !missing(err) {
			return err
		}
	}
	return fmt.Errorf("%w: there is no command %s in %s", cluster.ErrNotFound, name, searched)
}

func (v view) executable(name string) error {
	_, info, err := v.find(name)
	switch {
	case missing(err):
		return fmt.Errorf("%w: there is no file %s: %w", cluster.ErrNotFound, name, os.ErrNotExist)
	case err != nil:
		return err
	case info.IsDir():
		return fmt.Errorf("%w: %s is a directory, not a program", cluster.ErrInvalid, name)
	case info.Mode()&0o111 == 0:
		return fmt.Errorf("%w: %s is not executable; run chmod +x on it", cluster.ErrInvalid, name)
	}
	return nil
}
