package imagearchive

import (
	"archive/tar"
	"context"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
)

// Whiteouts of the OCI image specification (layer.md).
const (
	whiteout = ".wh."
	opaque   = ".wh..wh..opq"
)

// maxTree bounds the memory for the names of an image's files. A node costs nodeCost beside its
// path, so that is about half a million files.
const (
	maxTree  = 128 << 20
	nodeCost = 192
)

// origin is the member of a layer that has a file's content and attributes. Hard links share it.
type origin struct{ layer, member int }

// node is a file in the merged layers.
type node struct {
	origin   origin           // member is -1 for a directory that no layer lists
	layer    int              // the last layer that wrote it, or anything in it
	children map[string]*node // nil unless it is a directory
}

// WriteFiles writes the image's file system as one tar archive, with the layers merged as overlayfs
// would merge them. No member of the result lies below a symbolic link.
func (i *Image) WriteFiles(ctx context.Context, w io.Writer) error {
	root, spent := &node{origin: origin{member: -1}, children: map[string]*node{}}, 0
	err := i.walkLayers(ctx, func(at origin, header *tar.Header, _ io.Reader) error {
		name := clean(header.Name)
		if len(name) > maxPath {
			return invalid("the image has a path of %d bytes, which Linux cannot open", len(name))
		}
		if spent += len(name) + nodeCost*root.apply(at, name, header); spent > maxTree {
			return invalid("the image has too many files for a process; flatten it with `docker export $(docker create IMAGE) -o image.tar`")
		}
		return nil
	})
	if err != nil {
		return err
	}
	names := map[origin][]string{}
	root.collect(".", names)
	out := tar.NewWriter(w)
	err = i.walkLayers(ctx, func(at origin, header *tar.Header, content io.Reader) error {
		if header.Typeflag == tar.TypeGNUSparse {
			header.Typeflag = tar.TypeReg
		}
		for _, name := range names[at] {
			header.Name, header.Format = name, tar.FormatPAX
			if err := out.WriteHeader(header); err != nil {
				return err
			}
			if _, err := io.Copy(out, content); err != nil {
				return err
			}
			header.Typeflag, header.Linkname, header.Size = tar.TypeLink, names[at][0], 0
		}
		return nil
	})
	if err != nil {
		return err
	}
	return out.Close()
}

const maxPath = 4096 // PATH_MAX

func (i *Image) walkLayers(ctx context.Context, visit func(origin, *tar.Header, io.Reader) error) error {
	for n, l := range i.layers {
		content, err := l.open()
		if err != nil {
			return err
		}
		at := origin{layer: n}
		err = walk(ctx, content, func(header *tar.Header, content io.Reader) error {
			if header.Typeflag == tar.TypeXGlobalHeader {
				return nil
			}
			at.member++
			return visit(at, header, content)
		})
		content.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// apply adds a member of a layer to the tree below n, and returns how many nodes that made.
func (n *node) apply(at origin, name string, header *tar.Header) (made int) {
	if name == "" {
		if header.Typeflag == tar.TypeDir {
			n.origin = at
		}
		return 0
	}
	parts := strings.Split(name, "/")
	parent, base := n, parts[len(parts)-1]
	for _, part := range parts[:len(parts)-1] {
		if child := parent.children[part]; child == nil || child.children == nil {
			parent.children[part] = &node{origin: origin{member: -1}, children: map[string]*node{}}
			made++
		}
		parent = parent.children[part]
		parent.layer = at.layer
	}
	old := parent.children[base]
	switch hidden, hides := strings.CutPrefix(base, whiteout); {
	case base == opaque:
		for child := range parent.children {
			parent.hide(child, at.layer)
		}
	case hides:
		parent.hide(hidden, at.layer)
	case header.Typeflag == tar.TypeDir && old != nil && old.children != nil:
		old.origin, old.layer = at, at.layer
	case header.Typeflag == tar.TypeDir:
		parent.children[base] = &node{origin: at, layer: at.layer, children: map[string]*node{}}
	case header.Typeflag != tar.TypeLink:
		parent.children[base] = &node{origin: at, layer: at.layer}
	default:
		if target := n.find(clean(header.Linkname)); target != nil && target.children == nil {
			parent.children[base] = &node{origin: target.origin, layer: at.layer}
		}
	}
	return made + 1
}

// hide removes what the layers below the given one have at a child of n.
func (n *node) hide(name string, layer int) {
	switch child := n.children[name]; {
	case child == nil:
	case child.layer < layer:
		delete(n.children, name)
	default:
		for below := range child.children {
			child.hide(below, layer)
		}
	}
}

func (n *node) find(name string) *node {
	for part := range strings.SplitSeq(name, "/") {
		if n = n.children[part]; n == nil {
			return nil
		}
	}
	return n
}

// collect lists the paths of each member that is still visible.
func (n *node) collect(name string, names map[origin][]string) {
	if n.origin.member >= 0 {
		names[n.origin] = append(names[n.origin], name)
	}
	for _, child := range slices.Sorted(maps.Keys(n.children)) {
		n.children[child].collect(path.Join(name, child), names)
	}
}
