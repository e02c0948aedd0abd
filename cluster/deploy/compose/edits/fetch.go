package edits

import (
	"archive/tar"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
)

// This file brings back the code that a command of the user's has written, such as a migration or
// a lock file. Whoever can write to the volume chooses its names and content. So a file is created
// only in a directory that the comparison has seen or the fetch has created, and replaces only the
// version that was sent.

// fetchMargin covers the time that a request takes to reach its node.
const fetchMargin = time.Second

// newInVolume returns the selected files that only a service has created.
func (c *comparison) newInVolume(selected func(*file) bool) []*file {
	return slices.DeleteFunc(slices.Clone(c.strangers), func(f *file) bool {
		removed := slices.ContainsFunc(c.removals, func(change foldersync.Change) bool { return change.Path == f.Path })
		return !selected(f) || f.Kind == foldersync.Special || removed || isBelow(f.Path, c.skipped) || hasScratch(f.Path)
	})
}

// fetch writes the code that has changed since Request.Since to the user's folder, and returns the
// names of its files. Where git lists nothing, code cannot be told from data, so the files are only
// named in a note.
func (c *comparison) fetch(ctx context.Context) (fetched []string, err error) {
	candidates := c.newInVolume(func(f *file) bool { return !c.ignored[f.Path] })
	for _, f := range c.sorted {
		if f.local != nil && f.local.Typeflag == tar.TypeReg && f.Kind == foldersync.Regular && !f.edited() && !f.untouched() {
			candidates = append(candidates, f)
		}
	}
	code, others := map[string]*file{}, map[string]*file{}
	for _, f := range candidates {
		switch parent := path.Dir(f.Path); {
		case c.databases.Of(f.Path, true) != "":
		case c.noGit != nil || c.emptied:
			others[f.Path] = f
		case c.git.listed[parent] != unlisted, f.local == nil && c.file(parent).isDirectory():
			code[f.Path] = f
		}
	}
	changed, err := c.askForChanged(ctx, slices.Sorted(maps.Keys(others)), 0)
	for _, f := range changed {
		c.theirs = append(c.theirs, others[f.Path])
	}
	if err != nil || len(code) == 0 {
		return nil, err
	}
	return c.fetchCode(ctx, code)
}

// askForChanged returns those of some sorted names that have changed since Request.Since.
func (c *comparison) askForChanged(ctx context.Context, names []string, room int64) ([]foldersync.Fetched, error) {
	if len(names) == 0 {
		return nil, nil
	}
	response, err := c.ask(ctx, foldersync.Request{Fetch: names, Within: time.Since(c.Since) + fetchMargin, Room: room})
	return slices.DeleteFunc(response.Fetched, func(f foldersync.Fetched) bool {
		_, requested := slices.BinarySearch(names, f.Path)
		return !requested
	}), err
}

// fetchCode fetches some files, and then the content of new directories level by level, so that it
// never reads what git ignores.
func (c *comparison) fetchCode(ctx context.Context, code map[string]*file) (fetched []string, err error) {
	root, err := machine.OpenRoot(c.machine, c.local("."))
	if err != nil {
		return nil, err
	}
	defer root.Close()
	var versions []foldersync.Version
	names, room := slices.Sorted(maps.Keys(code)), int64(foldersync.MaxFetched)
	for left := foldersync.MaxFetchedFiles; len(names) > 0 && left > 0 && err == nil; {
		var changed []foldersync.Fetched
		var below []string
		changed, err = c.askForChanged(ctx, names, room)
		for _, f := range changed {
			switch left--; {
			case !f.Whole || !isPortable(path.Base(f.Path)):
			case slices.ContainsFunc(f.Children, databaseMarker.MatchString):
			case f.Kind == foldersync.Directory && root.Mkdir(f.Path, 0o777) == nil:
				for _, child := range f.Children {
					if name := strings.TrimSuffix(child, "/"); isPortable(name) && !IsScratch(name) && !IsDatabaseFile(name) {
						below = append(below, f.Path+"/"+child)
					}
				}
			case f.Kind == foldersync.Regular && c.store(root, f, code[f.Path]) == nil:
				content, version := foldersync.Hash(f.Path, f.Kind, "")
				_, _ = content.Write(f.Content)
				fetched, versions, room = append(fetched, f.Path), append(versions, version(), asDraft(version())), room-int64(len(f.Content))
			}
		}
		ignored := c.git.ignored(ctx, below)
		names = nil
		for _, name := range below {
			if name = path.Clean(name); !ignored[name] {
				names = append(names, name)
			}
		}
		slices.Sort(names)
	}
	if len(versions) > 0 { // so that the user can delete them again
		c.sentFromHere().Add(versions)
	}
	return fetched, err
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
func (c *comparison) store(root *machine.Root, f foldersync.Fetched, compared *file) error {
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
