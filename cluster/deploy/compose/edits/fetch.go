package edits

import (
	"archive/tar"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
)

// This file brings back the code that a command of the user's has written, such as a migration or
// a lock file. Whoever can write to the volume chooses its names and content. So a file is created
// only in a directory that git tracks or that the fetch has created, and replaces only the version
// that was sent.

// fetchMargin covers the time that a request takes to reach its node.
const fetchMargin = time.Second

// isAmongCode reports whether a path is in a directory with files that git tracks.
func (c *comparison) isAmongCode(f *file) bool {
	return c.git.listed[path.Dir(f.Path)] == tracked && !c.emptied && c.databases.Of(f.Path, true) == ""
}

// newInVolume returns the selected files that only a service has created.
func (c *comparison) newInVolume(selected func(*file) bool) []*file {
	return slices.DeleteFunc(slices.Clone(c.strangers), func(f *file) bool {
		removed := slices.ContainsFunc(c.removals, func(change foldersync.Change) bool { return change.Path == f.Path })
		return !selected(f) || f.Kind == foldersync.Special || removed || isBelow(f.Path, c.skipped) || hasScratch(f.Path)
	})
}

// fetch writes the code that has changed since Request.Since to the user's folder, and returns the
// names of its files. Outside git, nothing tells code from data, so it only has them listed.
func (c *comparison) fetch(ctx context.Context) (fetched []string, err error) {
	wanted := func(f *file) bool { return c.isAmongCode(f) || c.noGit != nil && c.databases.Of(f.Path, true) == "" }
	changed := map[string]*file{}
	for _, f := range c.newInVolume(func(f *file) bool { return wanted(f) && !c.ignored[f.Path] }) {
		changed[f.Path] = f
	}
	for _, f := range c.sorted {
		if f.local != nil && f.local.Typeflag == tar.TypeReg && f.Kind == foldersync.Regular && !f.edited() && !f.untouched() && wanted(f) {
			changed[f.Path] = f
		}
	}
	if len(changed) == 0 {
		return nil, nil
	}
	root, err := os.OpenRoot(c.local("."))
	if err != nil {
		return nil, err
	}
	defer root.Close()
	var versions []foldersync.Version
	defer func() { c.sentFromHere().Add(versions) }() // so that the user can delete them again
	request := foldersync.Request{Fetch: slices.Sorted(maps.Keys(changed))}
	if c.noGit == nil {
		request.Room = foldersync.MaxFetched
	}
	for left := foldersync.MaxFetchedFiles; len(request.Fetch) > 0 && left > 0; {
		request.Within = time.Since(c.Since) + fetchMargin
		response, err := c.ask(ctx, request)
		if err != nil {
			return fetched, err
		}
		var below []string
		for _, f := range response.Fetched {
			switch left--; {
			case !slices.Contains(request.Fetch, f.Path):
			case c.noGit != nil:
				c.theirs = append(c.theirs, changed[f.Path])
			case !f.Whole || !isPortable(path.Base(f.Path)):
			case f.Kind == foldersync.Directory && root.Mkdir(f.Path, 0o777) == nil:
				for _, child := range f.Children {
					if name := strings.TrimSuffix(child, "/"); isPortable(name) && !IsScratch(name) && !IsDatabaseFile(name) {
						below = append(below, f.Path+"/"+child)
					}
				}
			case f.Kind == foldersync.Regular && c.store(root, f, changed[f.Path]) == nil:
				content, version := foldersync.Hash(f.Path, f.Kind, "")
				_, _ = content.Write(f.Content)
				fetched, versions = append(fetched, f.Path), append(versions, version())
				request.Room -= int64(len(f.Content))
			}
		}
		ignored := c.git.ignored(ctx, below)
		request.Fetch = nil
		for _, name := range below {
			if name = path.Clean(name); !ignored[name] {
				request.Fetch = append(request.Fetch, name)
			}
		}
	}
	return fetched, nil
}

// isPortable reports whether a base name is one on this machine too, and cannot stand for .git on a
// file system that ignores case, trailing dots or invisible characters.
func isPortable(name string) bool {
	visible := strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, name)
	return filepath.IsLocal(name) && name != "." && !strings.ContainsAny(name, `/\`) && !strings.EqualFold(strings.TrimRight(visible, ". "), ".git")
}

var errEdited = errors.New("it has been edited meanwhile")

// store creates a file, or replaces the version that was compared. The file appears whole.
func (c *comparison) store(root *os.Root, f foldersync.Fetched, compared *file) error {
	mode, replaces := 0o666|fs.FileMode(f.Mode&0o100)>>6*0o111, compared != nil && compared.local != nil
	if f.Mode&0o077 == 0 {
		mode &= 0o700
	}
	if replaces {
		mode = fs.FileMode(compared.local.Mode).Perm()
	}
	temporary := path.Join(path.Dir(f.Path), ".#ciao-"+rand.Text())
	defer root.Remove(temporary)
	if err := root.WriteFile(temporary, f.Content, mode); err != nil {
		return err
	}
	now, err := root.Lstat(f.Path)
	switch {
	case !replaces && IsGone(err):
	case !replaces || err != nil || now.Size() != compared.local.Size || !now.ModTime().Equal(compared.local.ModTime):
		return errEdited
	default:
		if err := root.Chmod(temporary, mode); err != nil { // without the umask
			return err
		}
	}
	return root.Rename(temporary, f.Path)
}
