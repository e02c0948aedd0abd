// Package base keeps the images that instances depend on, outside the cache that they came from.
//
// A base is a directory named after the digest of its disk:
//
//	ID/disk.qcow2 (or disk.raw), kernel, initrd, image.json
//	ID/base.json   the size, modification time and digest of each file
//	.lock          held while bases are added or removed
//
// The files are hard links into the image cache, or copies if that is on another file system. They
// are hashed once, and again only if their size or modification time changes.
package base

import (
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/child"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Store is the directory of a user's bases.
type Store struct{ Dir string }

// Base describes one base.
type Base struct {
	ID     string          `json:"-"`
	Source image.Image     `json:"source"` // where it was in the cache
	Files  map[string]file `json:"files"`
}

type file struct {
	stamp
	Digest string `json:"digest"`
}

// stamp tells cheaply that a file is unchanged.
type stamp struct {
	Bytes    int64 `json:"bytes"`
	Modified int64 `json:"modified"` // Unix nanoseconds
}

func stampOf(path string) (stamp, error) {
	info, err := os.Stat(path)
	if err != nil {
		return stamp{}, err
	}
	return stamp{info.Size(), info.ModTime().UnixNano()}, nil
}

// ErrChanged means that a file of a base no longer has its original content.
var ErrChanged = errors.New("has changed")

const (
	manifest  = "base.json"
	staging   = ".new"
	idLength  = 24
	lockLimit = 30 * time.Minute // the holder may be copying a large image
)

// Path returns the directory of a base.
func (s Store) Path(id string) string { return filepath.Join(s.Dir, id) }

// Image returns img with the paths that its files have in a base.
func (s Store) Image(id string, img image.Image) image.Image {
	img.Disk = filepath.Join(s.Dir, id, diskName(img))
	if img.Append != "" {
		img.Kernel, img.Initrd = filepath.Join(s.Dir, id, "kernel"), filepath.Join(s.Dir, id, "initrd")
	}
	return img
}

func diskName(img image.Image) string { return "disk." + img.Format }

// bootFiles returns the paths of what QEMU reads, by their names in a base.
func bootFiles(img image.Image) map[string]string {
	paths := map[string]string{diskName(img): img.Disk}
	if img.Kernel != "" {
		paths["kernel"], paths["initrd"] = img.Kernel, img.Initrd
	}
	return paths
}

// Locked calls work while no other process adds or removes a base. A caller that adds a base must
// record its use before work returns.
func (s Store) Locked(ctx context.Context, work func() error) error {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lockLimit)
	defer cancel()
	lock := flock.New(s.Path(".lock"))
	defer lock.Close()
	if _, err := lock.TryLockContext(ctx, 20*time.Millisecond); err != nil {
		return fmt.Errorf("lock %s: %w", s.Dir, err)
	}
	if err := os.RemoveAll(s.Path(staging)); err != nil { // left by a killed process
		return err
	}
	return work()
}

// List returns all bases. One without a readable manifest has only its ID.
func (s Store) List() (list []Base) {
	entries, _ := os.ReadDir(s.Dir) // there may be none yet
	for _, e := range entries {
		if e.IsDir() && len(e.Name()) == idLength {
			list = append(list, s.read(e.Name()))
		}
	}
	return list
}

func (s Store) read(id string) Base {
	b, err := statefile.ReadJSON[Base](filepath.Join(s.Dir, id, manifest))
	if err != nil {
		b = Base{}
	}
	b.ID = id
	return b
}

func (s Store) write(b Base) error {
	return statefile.WriteJSON(filepath.Join(s.Dir, b.ID, manifest), b, true)
}

// Digest returns the digest of the base's disk, in the form of [image.Image.Digest].
func (b Base) Digest() string { return b.Files[diskName(b.Source)].Digest }

// Cached reports whether the cache still has the image that the base was made from.
func (b Base) Cached() bool { return b.matches(b.Source) }

func (b Base) matches(img image.Image) bool {
	for name, path := range bootFiles(img) {
		if now, err := stampOf(path); err != nil || now != b.Files[name].stamp {
			return false
		}
	}
	return img.Digest == b.Source.Digest
}

// Keep returns the base for a cached image, and adds or repairs it if necessary. The store must be
// locked.
func (s Store) Keep(ctx context.Context, img image.Image) (Base, error) {
	for _, b := range s.List() {
		if b.Source.Disk == img.Disk && b.matches(img) && s.Check(ctx, b.ID, img) == nil {
			return b, nil
		}
	}
	return s.Add(ctx, img, img)
}

// Add makes a base for source out of the files of from. The store must be locked.
func (s Store) Add(ctx context.Context, source, from image.Image) (Base, error) {
	paths := bootFiles(from)
	// A guest that has the directory mounted recognises the image by this file.
	description := filepath.Join(filepath.Dir(from.Disk), "image.json")
	if _, err := os.Stat(description); err == nil {
		paths["image.json"] = description
	}
	work := s.Path(staging)
	if err := os.Mkdir(work, 0o700); err != nil {
		return Base{}, err
	}
	defer os.RemoveAll(work)
	b := Base{Source: source, Files: map[string]file{}}
	for name, path := range paths {
		staged := filepath.Join(work, name)
		err := linkOrCopy(ctx, path, staged)
		if err == nil {
			b.Files[name], err = measure(ctx, staged, source)
		}
		if err != nil {
			return Base{}, err
		}
	}
	b.ID = idOf(b.Digest())
	if err := os.MkdirAll(s.Path(b.ID), 0o755); err != nil {
		return Base{}, err
	}
	for name := range paths {
		if err := os.Rename(filepath.Join(work, name), filepath.Join(s.Dir, b.ID, name)); err != nil {
			return Base{}, err
		}
	}
	return b, errors.Join(s.write(b), statefile.SyncDirectory(s.Dir))
}

func idOf(digest string) string {
	_, sum, _ := strings.Cut(digest, ":")
	return sum[:idLength]
}

func linkOrCopy(ctx context.Context, from, to string) error {
	if _, err := os.Stat(from); err != nil {
		return err
	}
	if unix.Linkat(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.AT_SYMLINK_FOLLOW) == nil {
		return nil
	}
	if err := checkRoom(from, filepath.Dir(to)); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "cp", "--reflink=auto", "--preserve=timestamps", "--", from, to)
	defer child.Tie(cmd)()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// checkRoom refuses a copy that would fill the file system of dir, which pauses running guests.
func checkRoom(from, dir string) error {
	var source unix.Stat_t
	target, err := diskspace.Of(dir)
	if err := errors.Join(unix.Stat(from, &source), err); err != nil {
		return err
	}
	const spareMiB = 64
	if need, free := source.Blocks*512>>20+spareMiB, target.Free>>20; free < need {
		return fmt.Errorf("%w: a copy of %s needs %d MiB, and %d MiB are free", unix.ENOSPC, from, need, free)
	}
	return nil
}

// measure hashes a file with the algorithm of img's digest, and syncs it.
func measure(ctx context.Context, path string, img image.Image) (file, error) {
	before, err := stampOf(path)
	if err != nil {
		return file{}, err
	}
	f, err := os.Open(path)
	if err != nil {
		return file{}, err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { f.Close() })()
	algorithm, hash := "sha256", sha256.New()
	if strings.HasPrefix(img.Digest, "sha512:") {
		algorithm, hash = "sha512", sha512.New()
	}
	if _, err := io.Copy(hash, f); err != nil {
		return file{}, err
	}
	return file{before, fmt.Sprintf("%s:%x", algorithm, hash.Sum(nil))}, f.Sync()
}

// Check verifies that a base has all files of img, unchanged. Its error is an [fs.PathError] for
// the first file that is missing or has changed.
func (s Store) Check(ctx context.Context, id string, img image.Image) error {
	b := s.read(id)
	files := map[string]file{}
	maps.Copy(files, b.Files)
	kept := s.Image(id, img)
	for _, path := range []string{kept.Disk, kept.Kernel, kept.Initrd} {
		if path == "" {
			continue
		}
		was, known := files[filepath.Base(path)]
		if now, err := stampOf(path); err == nil && now == was.stamp {
			continue
		}
		now, err := measure(ctx, path, img)
		if err != nil {
			return err
		}
		if known && now.Digest != was.Digest || path == kept.Disk && idOf(now.Digest) != id {
			return &fs.PathError{Op: "check", Path: path, Err: ErrChanged}
		}
		files[filepath.Base(path)] = now
	}
	if !maps.Equal(files, b.Files) {
		_ = s.write(Base{ID: id, Source: img, Files: files}) // only saves hashing them again
	}
	return nil
}

// Remove deletes a base. The store must be locked.
func (s Store) Remove(id string) error { return os.RemoveAll(s.Path(id)) }
