package restic

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// restic caches a repository's index, snapshots and directories, all encrypted, and sets no limit.
const (
	maxCache    = 1 << 30 // of one repository
	maxCaches   = 4 << 30 // of all that are not in use
	maxCacheAge = 35 * 24 * time.Hour
)

// caches keeps a directory for each repository of each tenant.
type caches struct {
	directory string
	mu        sync.Mutex
	users     map[string]int
}

// use returns restic's cache directory, which is not removed until release is called.
func (c *caches) use(name string) (directory string, release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	directory = filepath.Join(c.directory, name, "restic")
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return "", nil, cluster.DiskFull(c.directory, err)
	}
	_ = os.Chtimes(filepath.Dir(directory), time.Time{}, time.Now()) // only orders evictions
	c.users[name]++
	return directory, func() {
		c.trim(name)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.users[name]--; c.users[name] == 0 {
			delete(c.users, name)
		}
	}, nil
}

// provide writes a file in a cache that is in use, unless it exists. Concurrent commands of one
// repository need the same files, and would write to the same temporary one.
func (c *caches) provide(file, content string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := os.Stat(file); err == nil {
		return nil
	}
	return cluster.DiskFull(c.directory, statefile.Write(file, []byte(content), true))
}

// trim empties a cache that is too large.
func (c *caches) trim(name string) {
	if size, _ := usage.Measure(filepath.Join(c.directory, name)); size.Bytes > maxCache {
		c.clear(name)
	}
}

// clear removes a cache's complete files. A running restic downloads them again.
func (c *caches) clear(name string) {
	_ = filepath.WalkDir(filepath.Join(c.directory, name), func(file string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && validID(entry.Name()) {
			_ = os.Remove(file) // the next trim tries again
		}
		return nil
	})
}

// Tidy removes the least recently used caches while they exceed their bounds. With all, it removes
// every cache that is not in use.
func (r *Runner) Tidy(all bool) {
	c := &r.caches
	entries, _ := os.ReadDir(c.directory) // there may be none yet
	var found []fs.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			found = append(found, info)
		}
	}
	sorting.Sort(found, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	for _, info := range found {
		directory := filepath.Join(c.directory, info.Name())
		size, _ := usage.Measure(directory)
		if total += size.Bytes; !all && total <= maxCaches && time.Since(info.ModTime()) <= maxCacheAge {
			continue
		}
		c.mu.Lock()
		if c.users[info.Name()] == 0 {
			_ = os.RemoveAll(directory) // the next call tries again
		}
		c.mu.Unlock()
	}
}

// fullID expands the short id that restic prints before 0.15, which can be ambiguous in a large
// repository. It finds the full id in the cache, where restic has just stored the snapshot.
func (r *Repository) fullID(short string) string {
	found, _ := filepath.Glob(filepath.Join(r.runner.caches.directory, r.cache, "restic", "*", "snapshots", short[:2], short+"*"))
	if len(found) == 1 && validID(filepath.Base(found[0])) {
		return filepath.Base(found[0])
	}
	return short
}
