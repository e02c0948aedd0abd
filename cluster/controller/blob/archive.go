package blob

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Link hard-links every blob into a directory on the same file system, so that a backup can still
// read images that are deleted while it runs.
func (s *Store) Link(directory string) error {
	blobs, err := os.ReadDir(filepath.Join(s.directory, "blobs"))
	if err == nil {
		err = os.MkdirAll(directory, 0o700)
	}
	for _, entry := range blobs {
		if err == nil {
			err = os.Link(s.blob(entry.Name()), filepath.Join(directory, entry.Name()))
		}
		if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) { // already linked, or garbage-collected since
			err = nil
		}
	}
	return cluster.Wrap(err, "link the contents of images")
}

// Adopt moves the blobs of a directory that Link has filled into the store.
func (s *Store) Adopt(directory string) error {
	blobs, err := os.ReadDir(directory)
	for _, entry := range blobs {
		if err == nil && entry.Type().IsRegular() && cluster.ValidDigest("sha256:"+entry.Name()) {
			err = syncAndMove(filepath.Join(directory, entry.Name()), s.blob(entry.Name()))
		}
	}
	if err != nil {
		return fmt.Errorf("restore the contents of images: %w", err)
	}
	return statefile.SyncDirectory(filepath.Join(s.directory, "blobs"))
}

func syncAndMove(from, to string) error {
	file, err := os.Open(from)
	if err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(from, to)
}
