package filecopy

import (
	"archive/tar"
	"context"
	"errors"
	"path"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// Volume is a tree of files that does not change. Its names are clean and absolute, and it never
// follows a symbolic link. All special files have the type tar.TypeFifo.
type Volume interface {
	// Find returns the named file, or a symbolic link on the way to it, or else nil. If the file is
	// a directory and entry is not nil, it is called for each entry, always in the same order.
	Find(ctx context.Context, name string, entry func(*tar.Header)) (*tar.Header, error)
	// Walk visits the file that Find has just returned, and everything below it.
	Walk(ctx context.Context, top tar.Header, visit Visit) error
}

// Directory is a Volume in a directory of this machine.
type Directory string

// Find implements Volume.
func (d Directory) Find(ctx context.Context, name string, entry func(*tar.Header)) (*tar.Header, error) {
	h, err := describe(string(d), "/")
	if err != nil || h.Typeflag != tar.TypeDir {
		return nil, failed(cluster.ErrNotFound, "the node no longer has its data; use another snapshot or backup")
	}
	for part := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '/' }) {
		next := path.Join(h.Name, part)
		h, err = describe(string(d)+next, next)
		if errors.Is(err, cluster.ErrNotFound) {
			return nil, nil
		}
		if err != nil || h.Typeflag == tar.TypeSymlink {
			return h, d.hide(err)
		}
	}
	if h.Typeflag == tar.TypeDir && entry != nil {
		err = eachEntry(string(d)+name, name, func(_ string, child *tar.Header) error {
			entry(child)
			return context.Cause(ctx)
		})
	}
	return h, d.hide(err)
}

// Walk implements Volume.
func (d Directory) Walk(_ context.Context, top tar.Header, visit Visit) error {
	return d.hide(visit.walk(string(d)+top.Name, &top))
}

// hide removes the directory's own path from an error, because it means nothing to the user.
func (d Directory) hide(err error) error {
	if f, ok := errors.AsType[failure](err); ok {
		return failure{f.class, strings.ReplaceAll(f.text, string(d), "…")}
	}
	return err
}
