package etcdembed

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// lockDir keeps two servers from using the same data directory. The kernel releases the lock when
// the process ends.
func lockDir(dir string) (*flock.Flock, error) {
	lock := flock.New(filepath.Join(dir, "lock"))
	switch locked, err := lock.TryLock(); {
	case err != nil:
		return nil, fmt.Errorf("lock the data directory: %w", err)
	case !locked:
		holder, _ := os.ReadFile(lock.Path())
		return nil, fmt.Errorf("data directory %s is in use by process %s; stop it (`ciao stop controller` or `singlevm controller stop`) or use another directory: %w",
			dir, strings.TrimSpace(string(holder)), store.ErrConflict)
	}
	// The process id only serves the message above, so a full disk must not matter.
	os.WriteFile(lock.Path(), fmt.Appendln(nil, os.Getpid()), 0o600)
	return lock, nil
}
