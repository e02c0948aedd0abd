// Package filecopy copies files as tar archives, by the path rules of docker cp. The client and the
// nodes both use it, and neither trusts the other's archive. Start reading at [Reader].
package filecopy

import (
	"archive/tar"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
)

// Reader reads an untrusted archive. It returns only directories, regular files and links, with
// clean relative names, and without special mode bits or extended attributes.
type Reader struct {
	skipped func(name string)
	tar     *tar.Reader
	first   *tar.Header // of a tree, read ahead
	top, as string      // of a tree: its name in the archive, and its new name
}

// Open begins to read an archive. Unless it may have several files, it is a tree: one file or
// directory, with no entry outside it. skipped is called for each special file.
func Open(r io.Reader, several bool, skipped func(name string)) (*Reader, error) {
	tree := &Reader{tar: tar.NewReader(endless{r}), skipped: skipped}
	if several {
		return tree, nil
	}
	var special bool
	tree.skipped = func(string) { special = true }
	first, err := tree.Next()
	switch {
	case special:
		return nil, errSpecial
	case err == io.EOF:
		return nil, invalid("the archive is empty")
	case err != nil:
		return nil, err
	}
	tree.first, tree.top, tree.as, tree.skipped = first, first.Name, first.Name, skipped
	return tree, nil
}

var errSpecial = invalid("the source is a device, pipe or socket; only files, directories and links can be copied")

// Top describes the file or directory that a tree consists of. Call it before Next.
func (r *Reader) Top() tar.Header { return *r.first }

// Rename gives a tree another name. With "." the entries of a directory have no prefix.
func (r *Reader) Rename(name string) { r.as = name }

// Next returns the next entry, or io.EOF at the archive's end marker.
func (r *Reader) Next() (h *tar.Header, err error) {
	if h, r.first = r.first, nil; h == nil {
		if h, err = r.next(); err != nil {
			return nil, err
		}
	}
	if h.Name, err = r.renamed(h.Name); err == nil && h.Typeflag == tar.TypeLink {
		h.Linkname, err = r.renamed(h.Linkname)
	}
	if err == nil && h.Name == "." && h.Typeflag != tar.TypeDir {
		err = invalid("the source is not a directory")
	}
	return h, err
}

func (r *Reader) next() (*tar.Header, error) {
	for {
		h, err := r.tar.Next()
		if errors.Is(err, tar.ErrHeader) || errors.Is(err, tar.ErrFieldTooLong) {
			return nil, invalid("the data is not a tar archive")
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return nil, err
		}
		safe := &tar.Header{Typeflag: h.Typeflag, Mode: h.Mode & 0o777, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime}
		if HasSavedOwner(h) {
			safe.PAXRecords = savedOwner
		}
		if safe.Name, err = local(h.Name); err != nil {
			return nil, err
		}
		switch h.Typeflag {
		case tar.TypeReg, tar.TypeGNUSparse:
			safe.Typeflag, safe.Size = tar.TypeReg, h.Size
		case tar.TypeDir:
		case tar.TypeSymlink:
			safe.Linkname = h.Linkname
		case tar.TypeLink:
			safe.Linkname, err = local(h.Linkname)
		case tar.TypeXGlobalHeader:
			continue
		default:
			r.skipped(safe.Name)
			continue
		}
		return safe, err
	}
}

// local cleans a name. Like tar(1) it removes leading slashes.
func local(name string) (string, error) {
	if slices.Contains(strings.Split(name, "/"), "..") {
		return "", invalid("the archive has the unsafe name %.200q", name)
	}
	return path.Clean(strings.TrimLeft(name, "/")), nil
}

func (r *Reader) renamed(name string) (string, error) {
	switch {
	case r.top == "":
		return name, nil
	case r.top == ".":
		return path.Join(r.as, name), nil
	case name == r.top || strings.HasPrefix(name, r.top+"/"):
		return path.Join(r.as, name[len(r.top):]), nil
	}
	return "", invalid("the archive has %.200q, which is not part of the source", name)
}

// Read reads the content of the current entry.
func (r *Reader) Read(p []byte) (int, error) { return r.tar.Read(p) }

// Rewrite writes the entries as an archive. edit may change a header, or leave its entry out.
func (r *Reader) Rewrite(w io.Writer, edit func(*tar.Header) (keep bool, err error)) error {
	out := tar.NewWriter(w)
	for {
		h, err := r.Next()
		if err == io.EOF {
			return out.Close()
		}
		keep := true
		if err == nil && edit != nil {
			keep, err = edit(h)
		}
		if err == nil && keep {
			if err = writeHeader(out, h); err == nil {
				_, err = io.Copy(out, r)
			}
		}
		if err != nil {
			return err
		}
	}
}

func writeHeader(out *tar.Writer, h *tar.Header) error {
	if h.Typeflag == tar.TypeDir {
		h.Name += "/"
	}
	h.Format = tar.FormatPAX // other formats round times up, into the future
	return out.WriteHeader(h)
}

// endless turns EOF into an error. Package tar accepts an archive without its end marker, so one
// that was cut between two entries would look complete.
type endless struct{ io.Reader }

func (e endless) Read(p []byte) (int, error) {
	n, err := e.Reader.Read(p)
	switch {
	case err == io.EOF && n > 0:
		err = nil
	case err == io.EOF:
		err = invalid("the data is not a complete tar archive")
	}
	return n, err
}
