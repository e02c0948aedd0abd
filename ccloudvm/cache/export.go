package cache

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/base"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
)

// A Consumer is a workload or a project whose layers are wanted.
type Consumer struct {
	// Name is as in [layer.Layer.Served]. One that ends with a line break stands for all machines
	// of a project.
	Name string
	// Missing is the error message if it has no layer.
	Missing string
}

// An Export has the files of an archive open, so that a prune cannot take them away.
type Export struct {
	Result

	disks    disks.Store
	images   *image.Store
	manifest manifest
	sources  map[string]string // by the directories in the archive
	files    []*os.File
}

// Prepare chooses the layers that the consumers got last, and all that these need.
func Prepare(ctx context.Context, store disks.Store, images *image.Store, consumers []Consumer) (*Export, error) {
	e := &Export{disks: store, images: images, manifest: manifest{Version: version}, sources: map[string]string{}}
	err := store.WithLayers(ctx, func(layers layer.Store) error {
		usable := layers.Usable()
		for _, c := range consumers {
			if err := e.choose(usable, c); err != nil {
				return err
			}
		}
		for _, path := range e.manifest.paths() {
			file, err := os.Open(filepath.Join(e.sources[filepath.Dir(path)], filepath.Base(path)))
			if err != nil {
				return ccloudvm.HostError("cannot read the cache", err)
			}
			e.files = append(e.files, file)
		}
		return nil
	})
	if err != nil {
		e.Close()
		return nil, err
	}
	e.list(e.manifest)
	return e, nil
}

// Close closes the files.
func (e *Export) Close() {
	for _, file := range e.files {
		file.Close()
	}
}

func (e *Export) choose(layers []layer.Layer, c Consumer) error {
	latest := map[string]layer.Layer{}
	for _, l := range layers {
		for name, when := range l.Served {
			wanted := name == c.Name || strings.HasSuffix(c.Name, "\n") && strings.HasPrefix(name, c.Name)
			if wanted && when.After(latest[name].Served[name]) {
				latest[name] = l
			}
		}
	}
	if len(latest) == 0 {
		return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: c.Missing}
	}
	for _, name := range slices.Sorted(maps.Keys(latest)) {
		if err := e.addChain(layers, latest[name]); err != nil {
			return err
		}
	}
	return nil
}

// addChain adds a layer's image, the layers below it, and the layer itself, as far as they may
// leave this host.
func (e *Export) addChain(layers []layer.Layer, top layer.Layer) error {
	chain := []layer.Layer{top}
	for chain[0].Below != "" {
		at := slices.IndexFunc(layers, func(l layer.Layer) bool { return l.Name == chain[0].Below })
		if at < 0 || len(chain) > len(layers) {
			return incomplete(top)
		}
		chain = slices.Insert(chain, 0, layers[at])
	}
	layout := e.disks.Layout
	bottom, _ := disks.ReadInfo(layout.Layers().Path(chain[0].Name, layer.DiskFile)) // a damaged disk has no base
	bases := layout.Bases().List()
	at := slices.IndexFunc(bases, func(b base.Base) bool { return b.ID == filepath.Base(filepath.Dir(bottom.Backing)) })
	if at < 0 {
		return incomplete(top)
	}
	if b := bases[at]; top.Image.Origin == image.Built || b.Digest() == top.Image.Digest {
		e.addImage(top.Image, layout.Bases().Path(b.ID))
	} else {
		e.note("the image %s is left out: it was converted after its download, so an import could not verify it", top.Image.Name)
	}
	for _, l := range chain {
		switch {
		case l.Private != "":
			e.note("the layer %q is left out, because it may contain %s", l.Workload, l.Private)
			return nil
		case len(l.Inputs) > 0:
			e.note("the layer %q is left out, because its set-up read this host's %s", l.Workload, l.Inputs[0].Path)
			return nil
		}
		for _, dir := range l.Images {
			e.addImage(image.Image{}, dir)
		}
		l.Served, l.Images, l.Image.Disk, l.Image.Kernel, l.Image.Initrd, l.Image.Why = nil, nil, "", "", "", ""
		if one := (entry{l.Name, l, bases[at].ID}); e.sources[one.dir()] == "" {
			e.manifest.Layers, e.sources[one.dir()] = append(e.manifest.Layers, one), layout.Layers().Path(l.Name)
		}
	}
	return nil
}

func incomplete(l layer.Layer) error {
	return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: fmt.Sprintf("the layer %q has lost a backing file: make a VM with --fresh, and export again", l.Workload)}
}

func (e *Export) addImage(img image.Image, dir string) {
	t := e.images.Export(img, dir)
	if t.Valid() && !slices.ContainsFunc(e.manifest.Images, func(had image.Transfer) bool { return had.Image.Digest == t.Image.Digest }) {
		e.sources[imageDir(len(e.manifest.Images))] = dir
		e.manifest.Images = append(e.manifest.Images, t)
	}
}

// Write writes the archive.
func (e *Export) Write(ctx context.Context, to io.Writer) error {
	compressed, err := zstd.NewWriter(to, zstd.WithEncoderCRC(true))
	if err != nil {
		return err
	}
	defer compressed.Close()
	archive := tar.NewWriter(compressed)
	text, err := json.MarshalIndent(e.manifest, "", "  ")
	if err != nil {
		return err
	}
	add := func(name string, size int64, content io.Reader) error {
		if err := archive.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600}); err != nil {
			return err
		}
		_, err := io.CopyN(archive, cancellable{ctx, content}, size)
		return err
	}
	if err := add(manifestName, int64(len(text)), strings.NewReader(string(text))); err != nil {
		return err
	}
	for i, path := range e.manifest.paths() {
		info, err := e.files[i].Stat()
		if err == nil {
			err = add(path, info.Size(), e.files[i])
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}

type cancellable struct {
	ctx context.Context
	io.Reader
}

func (c cancellable) Read(b []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	return c.Reader.Read(b)
}
