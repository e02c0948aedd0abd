package blob

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster"
)

// Has reports whether a blob exists.
func (s *Store) Has(digest string) bool {
	if !cluster.ValidDigest(digest) {
		return false
	}
	_, err := os.Stat(s.blob(digest))
	return err == nil
}

// List returns the digests of all blobs, and the names of all unfinished uploads and copies. It
// waits for a running sweep, so a listed blob stays if it was in use before the call.
func (s *Store) List(ctx context.Context) (digests map[string]bool, unfinished []string, err error) {
	unlock, err := s.lock(ctx, (*flock.Flock).TryRLockContext)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	blobs, err := os.ReadDir(filepath.Join(s.directory, "blobs"))
	uploads, failed := os.ReadDir(filepath.Join(s.directory, "uploads"))
	digests = map[string]bool{}
	for _, entry := range blobs {
		digests["sha256:"+entry.Name()] = true
	}
	for _, entry := range uploads {
		unfinished = append(unfinished, entry.Name())
	}
	return digests, unfinished, cluster.Wrap(errors.Join(err, failed), "list the contents of images")
}

// CompleteCopy turns a finished copy into a blob. A copy is an upload whose id is its digest; the
// source store has already checked its format. If the digest does not match, CompleteCopy discards
// the content and returns ErrInvalid.
func (s *Store) CompleteCopy(ctx context.Context, digest string) error {
	leave, err := s.enter(digest, 0)
	if err != nil {
		return err
	}
	defer leave()
	file, err := os.Open(s.upload(digest))
	if err != nil {
		return fmt.Errorf("open the copy: %w", err)
	}
	defer file.Close()
	found, err := s.digestOf(ctx, digest, file)
	if err != nil {
		return err
	}
	if found != digest {
		return errors.Join(fmt.Errorf("%w: the copy is damaged: its digest is %s", cluster.ErrInvalid, found), os.Remove(file.Name()))
	}
	if err := file.Sync(); err != nil { // the last Append may have been killed
		return s.full(err)
	}
	return s.add(ctx, file, digest, func() error { return nil })
}
