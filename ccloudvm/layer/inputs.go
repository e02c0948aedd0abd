package layer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// An Input is a host directory that a set-up accessed through a mount. The layer is valid only for
// instances that have the same directory, unchanged, at the same place.
type Input struct {
	Path     string `json:"path"`
	Guest    string `json:"guest"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// Fingerprint is the result of [Fingerprint] at the end of the set-up.
	Fingerprint string `json:"fingerprint"`
}

// maxEntries bounds the time that a fingerprint takes to about a second.
const maxEntries = 200_000

// Fingerprint returns a digest that changes whenever anything below dir does, and the time of the
// latest change. It reads only metadata: every write moves a file's ctime, which programs cannot
// set.
func Fingerprint(ctx context.Context, dir string) (digest string, changed time.Time, err error) {
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return "", changed, err
	}
	hash, entries := sha256.New(), 0
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if entries++; entries > maxEntries {
			return fmt.Errorf("it has more than %d files", maxEntries)
		}
		var stat syscall.Stat_t
		failure := syscall.Lstat(path, &stat) // what the host cannot read, the guest cannot either
		fmt.Fprintf(hash, "%q %v %d %o %d %v %v\n", path, failure, stat.Ino, stat.Mode, stat.Size, stat.Mtim, stat.Ctim)
		if at := time.Unix(stat.Ctim.Unix()); at.After(changed) {
			changed = at
		}
		return context.Cause(ctx)
	})
	return hex.EncodeToString(hash.Sum(nil)[:16]), changed, err
}

// sources names the directories of a layer's inputs, whatever they contain.
func (l Layer) sources() string {
	var names []string
	for _, input := range l.Inputs {
		names = append(names, input.Path, input.Guest)
	}
	return strings.Join(names, "\x00")
}
