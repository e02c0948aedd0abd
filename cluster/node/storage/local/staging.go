package local

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// PlaceIn returns the location of the content in a directory with the layout of a volume.
func PlaceIn(directory string, content cluster.VolumeContent) storage.Place {
	if content == cluster.ContentDisk {
		return storage.Place{File: storage.File{Path: filepath.Join(directory, diskFile), Format: cluster.FormatQcow2}}
	}
	return storage.Place{Directory: filepath.Join(directory, filesName)}
}

// Area returns a directory for data other than volumes, and creates it if necessary. It is on the
// volumes' file system, so data moves between the two by a rename. QEMU may traverse it.
func (d *Driver) Area(name string) (string, error) {
	area := d.AreaPath(name)
	return area, d.classify(os.MkdirAll(area, 0o711))
}

// AreaPath is the directory of an area, which may not exist.
func (d *Driver) AreaPath(name string) string { return filepath.Join(d.directory, "."+name) }

// Stage returns a new, empty directory beside the volumes. The caller removes or renames it; after
// a crash, it is a leftover.
func (d *Driver) Stage() (string, error) {
	staged, err := os.MkdirTemp(d.directory, newPrefix)
	if err == nil {
		err = os.Chmod(staged, 0o711)
	}
	return staged, d.classify(err)
}

// Staged lists the directories of Stage that exist, and those of unfinished volumes.
func (d *Driver) Staged() []string {
	found, _ := filepath.Glob(filepath.Join(d.directory, newPrefix+"*")) // the pattern is valid
	return found
}

// Exchange atomically swaps an unused volume's content with a directory that has the layout of a
// volume. Afterwards the directory has the previous content, or is gone if there was none.
func (d *Driver) Exchange(id, directory string) error {
	if !cluster.ValidID(id) {
		return fmt.Errorf("volume %q: %w: it is not an id", id, cluster.ErrInvalid)
	}
	if err := d.Present(); err != nil {
		return err
	}
	err := unix.Renameat2(unix.AT_FDCWD, directory, unix.AT_FDCWD, d.path(id), unix.RENAME_EXCHANGE)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.Rename(directory, d.path(id))
	}
	if err == nil {
		err = statefile.SyncDirectory(d.directory)
	}
	return cluster.Wrap(d.classify(err), "replace the content of volume %s", id)
}

// Discard atomically removes a directory from an area. It needs no free space.
func (d *Driver) Discard(directory string) error {
	gone := filepath.Join(d.directory, gonePrefix+rand.Text())
	if err := os.Rename(directory, gone); err != nil {
		return err
	}
	return errors.Join(statefile.SyncDirectory(filepath.Dir(directory)), os.RemoveAll(gone))
}
