package filecopy

import (
	"archive/tar"
	"context"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Mounts is a file system made of an instance's volumes, keyed by their clean, absolute mount
// points. Symbolic links are resolved within it, so they cannot reach the node's files.
type Mounts map[string]Mount

// Mount is a volume, or a part of one.
type Mount struct {
	Volume
	Root string // the name in the volume that appears at the mount point
}

// maxLinks limits the symbolic links in a path. It is low because, in a backup, each runs restic.
const maxLinks = 16

// Within reports whether a clean, absolute name is the directory or below it.
func Within(name, directory string) bool {
	return directory == "/" || name == directory || strings.HasPrefix(name, directory+"/")
}

// rebase moves a name that is within one directory to another.
func rebase(name, from, to string) string { return path.Join(to, name[len(from):]) }

// pointOf returns the innermost mount point that contains a name, or "".
func (m Mounts) pointOf(name string) (innermost string) {
	for point := range m {
		if Within(name, point) && len(point) > len(innermost) {
			innermost = point
		}
	}
	return innermost
}

// below returns the sorted mount points inside a directory.
func (m Mounts) below(directory string) (points []string) {
	for point := range m {
		if point != directory && Within(point, directory) {
			points = append(points, point)
		}
	}
	slices.Sort(points)
	return points
}

// located is a file in Mounts.
type located struct {
	name   string
	point  string     // empty for a directory that exists only as the parent of mount points
	header tar.Header // with its name in the volume
}

// find is Volume.Find for all mounts. It leaves out entries that are, or lead to, mount points.
func (m Mounts) find(ctx context.Context, name string, entry func(*tar.Header)) (*located, error) {
	inner := m.below(name)
	if point := m.pointOf(name); point != "" {
		mount, uncovered := m[point], entry
		if entry != nil {
			uncovered = func(h *tar.Header) {
				if !slices.ContainsFunc(inner, func(p string) bool { return Within(p, rebase(h.Name, mount.Root, point)) }) {
					entry(h)
				}
			}
		}
		h, err := mount.Find(ctx, rebase(name, point, mount.Root), uncovered)
		if err != nil {
			return nil, err
		}
		if h != nil && Within(h.Name, mount.Root) && (h.Typeflag == tar.TypeDir || len(inner) == 0) {
			return &located{rebase(h.Name, mount.Root, point), point, *h}, nil
		}
	}
	if len(inner) == 0 {
		return nil, nil
	}
	return &located{name: name, header: tar.Header{Typeflag: tar.TypeDir, Mode: 0o755, ModTime: time.Now()}}, nil
}

// resolve finds a file. It follows the symbolic links on the way to it, and with follow also the
// file itself.
func (m Mounts) resolve(ctx context.Context, source string, follow bool, entry func(*tar.Header)) (*located, error) {
	name, directory := path.Clean("/"+source), WantsDirectory(source)
	for range maxLinks {
		file, err := m.find(ctx, name, entry)
		switch {
		case err != nil:
			return nil, err
		case file == nil:
			return nil, m.missing(path.Clean("/"+source), name)
		case file.header.Typeflag == tar.TypeSymlink && (file.name != name || follow || directory):
		case directory && file.header.Typeflag != tar.TypeDir:
			return nil, invalid("%.200q is not a directory; omit the slash at its end", name)
		default:
			return file, nil
		}
		target := file.header.Linkname
		if strings.Count(target, "..") != strings.Count(path.Clean(target), "..") { // it may pass through another link
			return nil, invalid("the symbolic link %.200q has the indirect target %.200q; use the file's own path", file.name, target)
		}
		if !path.IsAbs(target) {
			target = path.Join(path.Dir(file.name), target)
		}
		name = rebase(name, file.name, target)
	}
	return nil, invalid("%.200q leads through too many symbolic links; use the file's own path", source)
}

func (m Mounts) missing(source, resolved string) error {
	remedy := "list its directory to see what is there"
	if m.pointOf(resolved) == "" {
		remedy = "it has only " + strings.Join(slices.Sorted(maps.Keys(m)), ", ")
	}
	if resolved != source {
		return failed(cluster.ErrNotFound, "%.200q leads to %.200q, which is not in this copy; %s", source, resolved, remedy)
	}
	return failed(cluster.ErrNotFound, "%.200q is not in this copy; %s", source, remedy)
}

// Pack is like the function [Pack]. A directory includes the mounts below it.
func (m Mounts) Pack(ctx context.Context, w io.Writer, source string, follow bool, skipped func(name string)) error {
	top, err := m.resolve(ctx, source, follow, nil)
	if err != nil {
		return err
	}
	if top.header.Typeflag == tar.TypeFifo {
		return errSpecial
	}
	return writeArchive(w, skipped, func(add Visit) error {
		renamed := func(h tar.Header, content io.Reader) error {
			h.Name, h.PAXRecords = rebase(h.Name, top.name, Name(source)), savedOwner
			return add(h, content)
		}
		if err := m.walk(ctx, *top, renamed); err != nil {
			return err
		}
		for _, point := range m.below(top.name) {
			root, err := m.find(ctx, point, nil)
			if root != nil {
				err = m.walk(ctx, *root, renamed)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// walk visits the files of one mount that no other mount covers.
func (m Mounts) walk(ctx context.Context, top located, visit Visit) error {
	if top.point == "" {
		top.header.Name = top.name
		return visit(top.header, nil)
	}
	mount := m[top.point]
	return mount.Walk(ctx, top.header, func(h tar.Header, content io.Reader) error {
		h.Name = rebase(h.Name, mount.Root, top.point)
		if m.pointOf(h.Name) != top.point || h.Typeflag != tar.TypeDir && len(m.below(h.Name)) > 0 {
			return context.Cause(ctx)
		}
		return visit(h, content)
	})
}
