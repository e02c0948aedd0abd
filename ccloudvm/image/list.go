package image

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Stored is an image that a store has.
type Stored struct {
	Image
	Bytes   int64     `json:"bytes"` // disk usage
	Created time.Time `json:"created"`
	Path    string    `json:"path"` // its file or directory
}

// List returns the images of the store, by name. Those that the machine provides are not among
// them.
func (s *Store) List() ([]Stored, error) {
	var list []Stored
	built, err := os.ReadDir(s.path("built"))
	if err != nil {
		return nil, err
	}
	for _, e := range built {
		dir := s.path("built", e.Name())
		if img, ok := readBuilt(dir); ok {
			list = append(list, stored(img, dir))
		}
	}
	blobs, err := os.ReadDir(s.path("blobs"))
	if err != nil {
		return nil, err
	}
	names := s.urls()
	for _, e := range blobs {
		digest := strings.Replace(e.Name(), "-", ":", 1)
		if img, ok := s.have(digest); ok {
			img.Name = cmp.Or(path.Base(names[digest]), e.Name())
			list = append(list, stored(img, s.path("blobs", e.Name())))
		}
	}
	slices.SortStableFunc(list, func(a, b Stored) int { return cmp.Compare(a.Name, b.Name) })
	return list, nil
}

// urls returns the URLs of downloads by digest.
func (s *Store) urls() map[string]string {
	from := map[string]string{}
	files, _ := filepath.Glob(s.path("index", "*.json")) // the pattern is right
	for _, file := range files {
		var e indexEntry
		if b, err := os.ReadFile(file); err == nil && json.Unmarshal(b, &e) == nil {
			from[e.Digest] = e.URL
		}
	}
	return from
}

func stored(img Image, where string) Stored {
	one := Stored{Image: img, Path: where, Bytes: DiskUsage(where)}
	if info, err := os.Stat(img.Disk); err == nil {
		one.Created = info.ModTime()
	}
	return one
}

// DiskUsage returns the allocated size of a file or directory. It skips what it cannot read.
func DiskUsage(root string) (bytes int64) {
	filepath.WalkDir(root, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := d.Info(); err == nil {
			if stat, ok := info.Sys().(*syscall.Stat_t); ok {
				bytes += stat.Blocks * 512
			}
		}
		return nil
	})
	return bytes
}

// Remove deletes an image of the store. Hard links to its files stay valid.
func (s *Store) Remove(img Stored) error {
	for _, of := range []string{"built", "blobs"} {
		if filepath.Dir(img.Path) != s.path(of) {
			continue
		}
		// Renamed first, so that nobody finds a partly deleted image.
		gone := s.path("partial", "removed-"+filepath.Base(img.Path))
		return errors.Join(os.Rename(img.Path, gone), os.RemoveAll(gone))
	}
	return errors.New(img.Path + " is not in the image cache")
}
