package cache

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Bounds on what an archive makes us hold in memory.
const maxManifest, maxWindow = 1 << 20, 128 << 20

// stagingKey locks the directory in which an archive is unpacked. That lies among the layers, so a
// sweep removes what a killed import has left.
const stagingKey = "import"

var (
	layerName   = lazyregexp.New(`^[0-9a-f]{32}-[0-9a-f]{8}$`)
	baseID      = lazyregexp.New(`^[0-9a-f]{24}$`)
	machineType = lazyregexp.New(`^[a-z0-9][a-z0-9._-]*$`)
)

// An Importer adds archives to a user's cache.
type Importer struct {
	Disks  disks.Store
	Images *image.Store
	User   string // as in [layer.Layer.User]
	// Repository is that of the working directory, or zero. Only it gets an archive's dependencies.
	Repository layer.Repository
}

func invalid(format string, args ...any) error {
	return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: "nothing was imported: " + fmt.Sprintf(format, args...)}
}

func damaged(cause any) error {
	return invalid("the archive is damaged (%v); copy or export it again", cause)
}

func decompress(from io.Reader) *zstd.Decoder {
	decoder, _ := zstd.NewReader(from, zstd.WithDecoderMaxWindow(maxWindow)) // the option is valid
	return decoder
}

// open reads the manifest of a decompressed archive.
func open(from io.Reader) (*tar.Reader, manifest, error) {
	archive, m := tar.NewReader(from), manifest{}
	header, err := archive.Next()
	switch {
	case errors.As(err, new(*fs.PathError)):
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = damaged(err)
	case err != nil || header.Name != manifestName:
		err = invalid("this is not an archive of `ccloudvm cache export`; name such a file")
	default:
		if err = json.NewDecoder(io.LimitReader(archive, maxManifest)).Decode(&m); m.Version > version {
			err = invalid("the archive is from a newer ccloudvm (version %d; this one supports %d); upgrade ccloudvm", m.Version, version)
		} else if err != nil || !m.valid() {
			err = damaged("its manifest is invalid")
		}
	}
	return archive, m, err
}

// IsArchive reports whether a file begins as an archive does.
func IsArchive(file io.Reader) bool {
	decoder := decompress(file)
	defer decoder.Close()
	_, m, _ := open(decoder)
	return m.Version > 0
}

// valid checks all that becomes part of a path or of QEMU's command line.
func (m manifest) valid() bool {
	seen := map[string]*layer.Layer{}
	for _, e := range m.Layers {
		l := e.Layer
		below := seen[l.Below]
		if !layerName.MatchString(e.Name) || seen[e.Name] != nil || !baseID.MatchString(e.Base) || l.Image.Format != "qcow2" && l.Image.Format != "raw" ||
			(below == nil) != (l.Below == "") || below != nil && below.Install != nil || l.Install != nil && below == nil ||
			l.Fork || len(l.Inputs)+len(l.Images) > 0 || l.Memory != nil && !machineType.MatchString(l.Memory.Machine) {
			return false
		}
		seen[e.Name] = &l
	}
	return m.Version == version && !slices.ContainsFunc(m.Images, func(t image.Transfer) bool { return !t.Valid() })
}

// Import adds an archive's images and layers, after it has read and checked all of them.
func (im Importer) Import(ctx context.Context, from io.Reader) (r Result, err error) {
	decoder := decompress(from)
	defer decoder.Close()
	archive, m, err := open(decoder)
	if err == nil {
		err = im.stage(ctx, m, archive, decoder, &r)
	}
	if err != nil && ctx.Err() == nil && !errors.As(err, new(*ccloudvm.Error)) {
		err = ccloudvm.HostError("cannot import the archive", err)
	}
	return r, cmp.Or(context.Cause(ctx), err)
}

func (im Importer) stage(ctx context.Context, m manifest, archive *tar.Reader, rest io.Reader, r *Result) error {
	layout := im.Disks.Layout
	if err := layout.Prepare(); err != nil {
		return err
	}
	unlock, err := layout.Layers().Lock(stagingKey)
	if err != nil {
		return &ccloudvm.Error{Class: ccloudvm.ErrState, Cause: err, Text: "another import is running: wait until it has finished"}
	}
	defer unlock()
	staging := layout.Layers().Path(stagingKey)
	if err := os.RemoveAll(staging); err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	for _, path := range m.paths() {
		if header, err := archive.Next(); err != nil {
			return damaged(err)
		} else if header.Name != path || header.Typeflag != tar.TypeReg {
			return damaged("it lacks " + path)
		}
		if err := extract(cancellable{ctx, archive}, filepath.Join(staging, path)); err != nil {
			return err
		}
	}
	// The checksum follows the end of the tar file.
	if _, err := archive.Next(); !errors.Is(err, io.EOF) {
		return damaged(cmp.Or(err, errors.New("it has an unexpected entry")))
	}
	if _, err := io.CopyN(io.Discard, rest, maxManifest); !errors.Is(err, io.EOF) {
		return damaged(cmp.Or(err, errors.New("data follows its end")))
	}
	if err := im.check(ctx, m, staging); err != nil {
		return err
	}
	m.Layers = im.adapt(m.Layers, r)
	for n, t := range m.Images {
		if err := im.Images.Import(ctx, t, filepath.Join(staging, imageDir(n))); err != nil {
			return err
		}
	}
	r.list(m)
	return im.Disks.WithLayers(ctx, func(store layer.Store) error {
		for _, e := range m.Layers {
			if err := commit(store, filepath.Join(staging, e.dir()), e.Layer); err != nil {
				return err
			}
		}
		return nil
	})
}

// extract writes a sparse file. It stops before the disk is full, which would pause running guests.
func extract(from io.Reader, path string) (err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	const block, checkEvery = 64 << 10, 64 << 20
	data, zeros := make([]byte, block), make([]byte, block)
	for size := int64(0); ; {
		if size%checkEvery == 0 {
			if free, err := state.FreeMiB(filepath.Dir(path)); err == nil && free < state.MinFreeMiB {
				return fmt.Errorf("%w: free some space", syscall.ENOSPC)
			}
		}
		n, err := 0, error(nil)
		for more := 0; n < block && err == nil; n += more { // io.ReadFull would hide a truncation
			more, err = from.Read(data[n:])
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return damaged(err)
		}
		if !bytes.Equal(data[:n], zeros[:n]) {
			if _, err := file.WriteAt(data[:n], size); err != nil {
				return err
			}
		}
		if size += int64(n); err != nil {
			return errors.Join(file.Truncate(size), file.Sync())
		}
	}
}

// check refuses disks that would make QEMU open a file outside the cache, and points those of the
// layers at this user's files.
func (im Importer) check(ctx context.Context, m manifest, staging string) error {
	foreign := func(what, name string) error {
		return invalid("the %s %q refers to other files, or is not what the manifest says; export the archive again", what, name)
	}
	for n, t := range m.Images {
		if t.Check(ctx, filepath.Join(staging, imageDir(n))) != nil {
			return foreign("image", t.Image.Name)
		}
	}
	layout := im.Disks.Layout
	for _, e := range m.Layers {
		l, disk := e.Layer, filepath.Join(staging, e.dir(), layer.DiskFile)
		backing, format := layout.Bases().Image(e.Base, l.Image).Disk, l.Image.Format
		if l.Below != "" {
			backing, format = layout.Layers().Path(l.Below, layer.DiskFile), "qcow2"
		}
		info, err := disks.ReadInfo(disk)
		if err != nil || info.DataFile || !strings.HasSuffix(info.Backing, strings.TrimPrefix(backing, layout.State)) || disks.SetBacking(ctx, disk, backing, format) != nil {
			return foreign("layer", l.Workload)
		}
	}
	return nil
}

// adapt returns the layers that this user can get, as they are to be stored.
func (im Importer) adapt(entries []entry, r *Result) (adapted []entry) {
	now, keys := time.Now(), map[string]string{}
	for _, e := range entries {
		l := &e.Layer
		l.Name, l.Ready, l.Used, l.Served, keys[e.Name] = e.Name, true, now, nil, l.Key
		for _, when := range []*time.Time{&l.Created, &l.SetUp} {
			if when.After(now) { // it would take precedence over --fresh
				*when = now
			}
		}
		if l.User != im.User && l.Below == "" {
			r.note("the layer %q will not be used: it was made for the user %s, and you are %s", l.Workload, l.User, im.User)
		}
		if l.Install != nil {
			if l.Install.Origin != im.Repository.Origin {
				r.note("the layer %q is left out: to get it, import the archive in a checkout with the same origin", l.Workload)
				continue
			}
			l.Install.Repository = im.Repository
			l.Key = l.Install.Key(keys[l.Below])
			l.Name = l.Key + e.Name[strings.IndexByte(e.Name, '-'):]
		}
		adapted = append(adapted, e)
	}
	return adapted
}

// commit moves a layer into the store. One that is there already stays, because disks may depend on
// it.
func commit(store layer.Store, dir string, l layer.Layer) error {
	if _, err := os.Stat(store.Path(l.Name, layer.DiskFile)); err == nil && store.Load(l.Name).Version != 0 {
		return nil
	}
	if err := errors.Join(os.RemoveAll(store.Path(l.Name)), os.Rename(dir, store.Path(l.Name))); err != nil {
		return err
	}
	return store.Save(&l)
}
