package filecopy

import (
	"archive/tar"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
)

// Name is the name that a source gets in a destination directory. It is "." for DIRECTORY/., whose
// content is copied without the directory.
func Name(source string) string {
	if name := path.Base(source); name != "/" && name != ".." {
		return name
	}
	return "."
}

// WantsDirectory reports whether a path is written so that it can only name a directory.
func WantsDirectory(name string) bool { return strings.HasSuffix(name, "/") || Name(name) == "." }

// Look follows the symbolic links of a path, and says whether it leads to a directory. A path that
// leads nowhere is cluster.ErrNotFound.
type Look func(name string) (target string, directory bool, err error)

// Place returns the existing directory into which the archive is extracted to copy it to dest, an
// absolute path with slashes. It renames a tree if dest is its new name.
func (r *Reader) Place(dest string, look Look) (directory string, err error) {
	trimmed := strings.TrimRight(dest, "/")
	if !strings.Contains(trimmed, "/") { // a root
		trimmed += "/"
	}
	target, isDirectory, err := look(trimmed)
	missing := errors.Is(err, cluster.ErrNotFound)
	needsDirectory := r.first == nil || r.first.Typeflag != tar.TypeDir && WantsDirectory(dest)
	switch {
	case err != nil && !missing:
		return "", err
	case isDirectory:
		return target, nil
	case missing && needsDirectory:
		return "", noDirectory(dest)
	case !missing && (needsDirectory || r.first.Typeflag == tar.TypeDir):
		return "", cluster.WithCause(invalid("the destination %q is not a directory", trimmed), cluster.CauseInTheWay)
	case missing:
		target = trimmed
	}
	parent, name := path.Split(target)
	directory, isDirectory, err = look(parent)
	if errors.Is(err, cluster.ErrNotFound) || err == nil && !isDirectory {
		return "", noDirectory(parent)
	}
	r.Rename(name)
	return directory, err
}

func noDirectory(name string) error {
	return failed(cluster.ErrNotFound, "the destination directory %q does not exist; create it first", name)
}

// classified gives an error of the file system its class, and names the file by what the user
// knows of it.
func classified(name string, err error) error {
	var errno syscall.Errno
	if !errors.As(err, &errno) || errors.Is(err, cluster.ErrUnavailable) { // or of the connection
		return err
	}
	class := cluster.ErrInvalid
	switch {
	case errors.Is(errno, fs.ErrNotExist), errno == syscall.ENOTDIR:
		class = cluster.ErrNotFound
	case errors.Is(errno, fs.ErrPermission), errno == syscall.EROFS:
		class = cluster.ErrPermission
	case errno == syscall.ENOSPC, errno == syscall.EDQUOT:
		class = cluster.ErrNoCapacity
	}
	return failed(class, "%q: %v", filepath.ToSlash(name), errno)
}

// failure is a sentence for the user, with a class of package cluster.
type failure struct {
	class error
	text  string
}

func (f failure) Error() string { return f.text }
func (f failure) Unwrap() error { return f.class }

func failed(class error, format string, args ...any) error {
	return failure{class, fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error { return failed(cluster.ErrInvalid, format, args...) }
