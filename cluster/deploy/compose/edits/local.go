package edits

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
)

// This file reads the user's side of a comparison.

// IsScratch reports whether a base name belongs to git, to an editor, or to Python's cache.
func IsScratch(name string) bool {
	if !strings.ContainsAny(name[:min(len(name), 1)], ".#4") && !strings.ContainsAny(name[max(len(name)-1, 0):], "~_k") {
		return false // most names, without the cost of the patterns
	}
	return slices.ContainsFunc([]string{
		".git", ".idea", "__pycache__", "*~", ".#*", "#*#", "4913", ".*.sw[nopx]", ".*.kate-swp", "*___jb_???___", "*-go-tmp-umask",
	}, func(pattern string) bool {
		matched, _ := path.Match(pattern, name)
		return matched
	})
}

// IsGone reports whether an error means that a path does not exist.
func IsGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// Bound of a new file or directory that git does not list. Each entry counts as one more block.
const (
	maxNewBytes = 1 << 30
	blockBytes  = 4 << 10
)

// walk describes the files below a directory. It follows no symbolic link. isNew says that neither
// git nor the record lists the directory.
func (c *comparison) walk(ctx context.Context, directory string, isNew bool) {
	entries, err := c.machine.ReadDir(c.local(directory), -1)
	if err != nil || ctx.Err() != nil {
		c.skip(directory, err)
		return
	}
	if directory == "." && !slices.ContainsFunc(entries, compose.IsContent) {
		c.emptied = true
		for _, entry := range entries { // initdb would refuse a placeholder
			c.skipped[entry.Name()] = true
		}
	}
	for _, entry := range entries {
		name := path.Join(directory, entry.Name())
		c.databases.Note(name)
		known := c.files[name] != nil || c.git.listed[name] != unlisted
		switch {
		case c.skipped[name], isNew && c.isHuge():
		case IsScratch(entry.Name()) && c.git.listed[name] != tracked:
			c.skipped[name] = true
		case !known && len(c.files) >= foldersync.MaxFiles:
			c.skip(name, fmt.Errorf("the folder has more than %d files", foldersync.MaxFiles))
		case !known && !isNew:
			c.walkNew(ctx, name)
		default:
			c.visit(ctx, c.describe(name), !known)
		}
	}
}

func (c *comparison) visit(ctx context.Context, f *file, isNew bool) {
	if isNew && f.local != nil {
		c.newBytes += f.local.Size + blockBytes
	}
	if f.isDirectory() {
		c.walk(ctx, f.Path, isNew)
	}
}

func (c *comparison) isHuge() bool { return c.Scope == Tracked && c.newBytes > maxNewBytes }

// walkNew describes a path that neither git nor the record lists, unless a service owns it or it is
// huge.
func (c *comparison) walkNew(ctx context.Context, name string) {
	f, why := c.describe(name), servicesOwn
	if c.newBytes = 0; !c.isServices(f) {
		if c.visit(ctx, f, true); !c.isHuge() {
			return
		}
		maps.DeleteFunc(c.files, func(other string, _ *file) bool { return strings.HasPrefix(other, name+"/") })
		why = huge
	}
	delete(c.files, name)
	c.skipped[name], c.unsent = true, append(c.unsent, unsent{f, why})
}

// isServices reports whether a service has created and filled a directory that the user has too.
// Merging two such trees, as from two runs of npm, would leave neither working.
func (c *comparison) isServices(f *file) bool {
	if !c.created[f.Path] || !f.isDirectory() || c.predates(f) {
		return false
	}
	_, version := foldersync.Hash(f.Path, foldersync.Directory, "")
	return !c.sentFromHere().Has(version(), time.Now())
}

// describe reads the metadata of a path whose parent has been described.
func (c *comparison) describe(name string) *file {
	f := c.file(name)
	if parent := path.Dir(name); parent != "." && !c.file(parent).isDirectory() {
		return f
	}
	h, err := supply.Header(c.machine, c.local(name), true)
	if f.local = h; err != nil && !IsGone(err) {
		c.skip(name, err)
	}
	return f
}

// skip leaves a path, and everything below it, as it is in the volume.
func (c *comparison) skip(name string, err error) {
	if inner, ok := errors.AsType[*fs.PathError](err); ok {
		err = inner.Err
	}
	if c.skipped[name] = true; err != nil && !IsGone(err) {
		c.unreadable = append(c.unreadable, foldersync.Refusal{Path: name, Problem: err.Error()})
	}
}

// cachedVersion is valid for as long as its file keeps its size and times.
type cachedVersion struct {
	_       struct{} `cbor:",toarray"`
	Stamp   [3]int64
	Version foldersync.Version
}

// hashAll sets the version of each local file. It reads only those that have changed since their
// last comparison.
func (c *comparison) hashAll(ctx context.Context) {
	key := fmt.Sprintf("versions/%.16x", sha256.Sum256([]byte(c.local("."))))
	var cache map[string]cachedVersion
	if c.Scope != Named {
		_ = foldersync.Decode(bytes.NewReader(c.machine.Recall(key)), &cache) // it may be missing
	}
	kept, added := make(map[string]cachedVersion, len(cache)), 0
	settled, buffer := time.Now().Add(-supply.ClockTick), make([]byte, 64<<10)
	for _, f := range c.sorted {
		h := f.local
		if h == nil || ctx.Err() != nil {
			continue
		}
		stamp := [3]int64{h.Size, h.ModTime.UnixNano(), h.ChangeTime.UnixNano()}
		if known := cache[f.Path]; known.Stamp == stamp && h.Typeflag == tar.TypeReg {
			f.version, kept[f.Path] = known.Version, known
			continue
		}
		if err := c.hash(f, buffer); err != nil {
			c.skip(f.Path, err)
		} else if h.Typeflag == tar.TypeReg && h.ModTime.Before(settled) && h.ChangeTime.Before(settled) {
			kept[f.Path], added = cachedVersion{Stamp: stamp, Version: f.version}, added+1+int(h.Size>>14)
		}
	}
	// A few small files are read again faster than the cache is written.
	if c.Scope != Named && added > 100 {
		if data, err := foldersync.Encode(kept); err == nil {
			c.machine.Remember(key, data)
		}
	}
}

func (c *comparison) hash(f *file, buffer []byte) error {
	content, version := foldersync.Hash(f.Path, foldersync.Kind(f.local.Typeflag), f.local.Linkname)
	if f.local.Typeflag == tar.TypeReg {
		opened, err := c.machine.OpenNow(c.local(f.Path)) // it may be a pipe by now
		if err != nil {
			return err
		}
		defer opened.Close()
		if f.local.Size, err = io.CopyBuffer(content, io.LimitReader(opened, f.local.Size), buffer); err != nil {
			return err
		}
	}
	f.version = version()
	return nil
}
