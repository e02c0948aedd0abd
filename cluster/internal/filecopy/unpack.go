package filecopy

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/internal/untar"
)

// Unpack copies the archive to dest on this machine; see [Reader.Place]. It follows symbolic links
// only in dest itself. Each file appears whole or not at all, and existing directories keep their
// modes. The umask applies.
func (r *Reader) Unpack(dest string) error {
	directory, err := r.Place(filepath.ToSlash(dest), look)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(strings.TrimSuffix(directory, "/") + "/.") // a pipe in its place must not block
	if err != nil {
		return classified(directory, err)
	}
	defer root.Close()
	err = untar.Extract(root, r, untar.Options{Sync: true})
	entry, failed := errors.AsType[*untar.Error](err)
	switch {
	case !failed:
		return err
	case errors.Is(err, untar.ErrName):
		return invalid("%.200q is %v; use - to get a tar archive", entry.Name, entry.Err)
	case errors.As(err, new(untar.Conflict)):
		return invalid("%v", entry.Err)
	}
	return classified(filepath.Join(directory, entry.Name), entry.Err)
}

func look(name string) (target string, directory bool, err error) {
	info, err := os.Stat(name)
	if err == nil {
		target, err = filepath.EvalSymlinks(name)
	}
	if err != nil {
		return "", false, classified(name, err)
	}
	return filepath.ToSlash(target), info.IsDir(), nil
}
