// Package folder serves package foldersync on the volume of a mounted folder. A tenant's containers
// change that volume at any time, so no path is resolved through a link, and nothing but a regular
// file is opened. Start reading at [Serve].
package folder

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
)

// Bounds of the unrecorded files in a listing.
const (
	maxStrangers          = 5000
	maxStrangersOfAParent = 200
)

// Serve answers one request on the directory of a volume. content follows the request. mounted
// lists the paths that must keep their inodes. Calls for one volume must not overlap.
func Serve(ctx context.Context, directory string, mounted []string, request foldersync.Request, content io.Reader) (response foldersync.Response, err error) {
	if err := check(request); err != nil {
		return response, err
	}
	v, err := open(directory, mounted)
	if err != nil {
		return response, err
	}
	defer v.close()
	response.Origin = v.origin
	if request.List {
		response.Files = v.list(ctx)
	}
	for _, name := range request.Examine {
		response.Files = append(response.Files, v.examine(ctx, name))
	}
	response.Fetched = v.fetch(ctx, request)
	if len(request.Changes) > 0 {
		response.Refused, err = v.apply(ctx, request.Changes, content)
	} else if v.changed {
		_ = v.save(false) // only the cached versions are new
	}
	if err == nil {
		err = context.Cause(ctx)
	}
	return response, err
}

func check(request foldersync.Request) error {
	names := slices.Concat(request.Examine, request.Fetch)
	for _, c := range request.Changes {
		known := c.Action >= foldersync.Record && c.Action <= foldersync.Remove
		written := c.Kind == foldersync.Regular || c.Kind == foldersync.Directory || c.Kind == foldersync.Link
		if !known || c.Action == foldersync.Write && !written || min(c.Sent.Size, int64(c.UID), int64(c.GID)) < 0 {
			return fmt.Errorf("%w: this node cannot make the change of %.200q; upgrade the node", cluster.ErrInvalid, c.Path)
		}
		names = append(names, c.Path)
	}
	for _, name := range names {
		// ValidPath refuses names that are not UTF-8, which are fine on Linux.
		if name == "." || !fs.ValidPath(strings.ToValidUTF8(name, "?")) || strings.Contains(name, "\x00") {
			return fmt.Errorf("%w: %.200q is not a path inside the volume", cluster.ErrInvalid, name)
		}
	}
	return nil
}

// list reports the recorded files, and then some of the others in the same directories.
func (v *volume) list(ctx context.Context) (files []foldersync.File) {
	directories := []string{"."}
	for _, name := range slices.Sorted(maps.Keys(v.entries)) {
		f := v.glance(ctx, name)
		if !f.Sent.Version.Exists() { // its first transfer was interrupted
			continue
		}
		if files = append(files, f); f.Kind == foldersync.Directory {
			directories = append(directories, name)
		}
	}
	most := len(files) + maxStrangers
	for _, directory := range directories {
		found := 0
		for child := range v.children(directory) {
			if found == maxStrangersOfAParent || len(files) == most || ctx.Err() != nil {
				break
			}
			name := path.Join(directory, child.Name())
			if v.entries[name] != nil || child.Name() == temporary {
				continue
			}
			// A mere mount point is no file of a service.
			f := foldersync.File{Path: name, Kind: kindOfMode(child.Type()), Has: foldersync.Unread, Empty: child.IsDir() && v.isEmpty(name)}
			if !v.mounted[name] || child.IsDir() && !f.Empty {
				files, found = append(files, f), found+1
			}
		}
	}
	return files
}

func (v *volume) isEmpty(directory string) bool {
	for range v.children(directory) {
		return false
	}
	return true
}

func kindOfMode(mode fs.FileMode) foldersync.Kind {
	switch mode {
	case 0:
		return foldersync.Regular
	case fs.ModeDir:
		return foldersync.Directory
	case fs.ModeSymlink:
		return foldersync.Link
	}
	return foldersync.Special
}
