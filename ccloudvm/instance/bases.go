package instance

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/base"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

func (l Layout) bases() base.Store { return base.Store{Dir: filepath.Join(l.State, "bases")} }

// image returns the image that an instance boots, with the paths of its base.
func (l Layout) image(r *Record) image.Image {
	if r.Base == "" {
		return r.Image
	}
	return l.bases().Image(r.Base, r.Image)
}

// UseImage makes a cached image the instance's base.
func (d *Draft) UseImage(ctx context.Context, img image.Image) error {
	return d.keep(ctx, img, func(id string) { d.Record.Image, d.Record.Base = img, id })
}

// MountImage shares a cached image with the guest, read-only, for the guest's own VMs. The guest
// sees it at its path in the cache, because an image store finds it by the name of that directory.
func (d *Draft) MountImage(ctx context.Context, name string, img image.Image) error {
	return d.keep(ctx, img, func(id string) {
		d.Record.setMount(ccloudvm.Mount{Tag: ccloudvm.ImageTag(name), Path: d.m.Layout.bases().Path(id), GuestPath: filepath.Dir(img.Disk), ReadOnly: true})
	})
}

func (d *Draft) keep(ctx context.Context, img image.Image, use func(id string)) error {
	bases := d.m.Layout.bases()
	return bases.Locked(ctx, func() error {
		kept, err := bases.Keep(ctx, img)
		if err != nil {
			return hostError("cannot store the base image in "+bases.Dir, err)
		}
		use(kept.ID)
		return d.Save()
	})
}

// setMount adds a mount, or replaces the one with the same tag.
func (r *Record) setMount(mount ccloudvm.Mount) {
	r.Spec.VM.Mounts = workload.MergeMounts(r.Spec.VM.Mounts, []ccloudvm.Mount{mount})
	r.Shares = r.withImagePaths(r.Shares)
}

// withImagePaths returns shares with the current host paths of Spec.Images. A migration may have
// changed them since the machine was started.
func (r *Record) withImagePaths(shares []ccloudvm.Share) []ccloudvm.Share {
	shares = slices.Clone(shares)
	for _, name := range r.Spec.Images {
		mount, found := r.imageMount(name)
		for i := range shares {
			if found && shares[i].Tag == mount.Tag {
				shares[i].Path, shares[i].GuestPath = mount.Path, mount.GuestPath
			}
		}
	}
	return shares
}

func (r *Record) imageMount(name string) (ccloudvm.Mount, bool) {
	for _, mount := range r.Spec.VM.Mounts {
		if mount.Tag == ccloudvm.ImageTag(name) {
			return mount, true
		}
	}
	return ccloudvm.Mount{}, false
}

// checkDisk must precede every use of the disk of an instance that is not running. It refuses a
// base that is missing or differs from the one that the disk was created on.
func (m *Manager) checkDisk(ctx context.Context, r *Record) error {
	if err := m.migrate(ctx, r); err != nil || r.Base == "" {
		return err
	}
	bases := m.Layout.bases()
	err := bases.Check(ctx, r.Base, r.Image)
	if err != nil {
		err = bases.Locked(ctx, func() error { return m.repairBase(ctx, r) })
	}
	if err == nil {
		err = m.relink(ctx, r)
	}
	var file *fs.PathError
	switch {
	case err == nil || ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, base.ErrChanged) && errors.As(err, &file):
		return lostBase(r, file.Path, "has changed, and using it would corrupt the disk")
	case errors.Is(err, fs.ErrNotExist) && errors.As(err, &file):
		return lostBase(r, file.Path, "is missing")
	}
	return hostError("cannot open the disk of "+r.Name, err)
}

// lostBase says that a file that an instance needs is unusable, and how to get it back.
func lostBase(r *Record, path, problem string) error {
	remedy := "restore the file from a backup"
	switch name := filepath.Base(path); {
	case name == "kernel" || name == "initrd":
		remedy = fmt.Sprintf("run `ccloudvm image build %s`", r.Image.Name)
	case r.Image.Origin == image.Downloaded && (path == r.Image.Disk || filepath.Base(filepath.Dir(path)) == r.Base):
		remedy = fmt.Sprintf("get the same image (%.19s) again with `ccloudvm image pull` or `ccloudvm image import`", r.Image.Digest)
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf("%s needs %s, which %s: %s, or run `ccloudvm delete %[1]s`", r.Name, path, problem, remedy)}
}

// repairBase restores a base from the cache if that has the same content, and checks it again.
func (m *Manager) repairBase(ctx context.Context, r *Record) error {
	bases := m.Layout.bases()
	_, _ = bases.Keep(ctx, r.Image) // another content becomes another base
	err := bases.Check(ctx, r.Base, r.Image)
	var file *fs.PathError
	from := m.Layout.image(r)
	if !errors.As(err, &file) || file.Path == from.Disk {
		return err
	}
	// Only the kernel is lost. That of another build cannot harm the disk, and reaches its data.
	entry, _ := image.Find(r.Image.Name)
	cached, _ := m.Images.List()
	for _, other := range cached {
		if other.Name == (image.Recipe{Suite: entry.Suite, Arch: r.arch().Name}).Name() && other.Kernel != "" {
			from.Kernel, from.Initrd = other.Kernel, other.Initrd
			_, err = bases.Add(ctx, r.Image, from)
			break
		}
	}
	return err
}

// relink points each qcow2 file in an instance's backing chain at the current path of the file
// below it. That completes a migration.
func (m *Manager) relink(ctx context.Context, r *Record) error {
	chain, err := m.Layout.chain(r)
	if err != nil {
		return err
	}
	for _, link := range chain {
		if link.named == link.backing {
			continue
		}
		// Running instances may share a layer. They only read it, and have read its header already.
		shared := link.path != m.Layout.file(r.Name, diskFile)
		if err := setBacking(ctx, link, shared); err != nil {
			return err
		}
	}
	return nil
}

// chainLink is a qcow2 file in a backing chain.
type chainLink struct {
	path            string
	named           string // the backing file in its header
	backing, format string // the backing file that it should have
}

// chain returns an instance's disk and the layers below it.
func (l Layout) chain(r *Record) (chain []chainLink, err error) {
	for path := l.file(r.Name, diskFile); !slices.ContainsFunc(chain, func(seen chainLink) bool { return seen.path == path }); {
		named, err := backingFile(path)
		if err != nil {
			return nil, err
		}
		dir := filepath.Dir(named)
		switch store := filepath.Base(filepath.Dir(dir)); {
		case store == filepath.Base(l.Layers().Dir):
			below := l.Layers().Path(filepath.Base(dir), layer.DiskFile)
			chain, path = append(chain, chainLink{path, named, below, "qcow2"}), below
		case store == filepath.Base(l.bases().Dir) || named == r.Image.Disk:
			return append(chain, chainLink{path, named, l.image(r).Disk, r.Image.Format}), nil
		default: // the user has flattened or rebased it
			return append(chain, chainLink{path: path, named: named, backing: named}), nil
		}
	}
	return nil, errors.New("its backing files form a loop")
}

// backingFile reads the name of the backing file from a qcow2 header (QEMU's
// docs/interop/qcow2.rst). Running qemu-img for each file would slow down every start.
func backingFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	var header struct {
		Magic, Version uint32
		Offset         int64
		Length         uint32
	}
	if binary.Read(f, binary.BigEndian, &header) != nil || header.Magic != 0x514649fb || header.Length > 1023 {
		return "", fmt.Errorf("%s is damaged: restore it from a backup", path)
	}
	name := make([]byte, header.Length)
	_, err = f.ReadAt(name, header.Offset)
	return string(name), err
}

// setBacking rewrites the header of a qcow2 file, and nothing else.
func setBacking(ctx context.Context, l chainLink, shared bool) error {
	if shared {
		if err := os.Chmod(l.path, 0o600); err != nil {
			return err
		}
		defer os.Chmod(l.path, 0o400)
	}
	_, err := qemuImg(ctx, "rebase", "-u", "-t", "writeback", "-b", l.backing, "-F", l.format, "--", withoutBacking(l.path, !shared))
	return err
}

// withoutBacking returns a name under which qemu-img opens a qcow2 file alone.
func withoutBacking(path string, locking bool) string {
	file := map[string]any{"driver": "file", "filename": path}
	if !locking {
		file["locking"] = "off"
	}
	options, _ := json.Marshal(map[string]any{"driver": "qcow2", "backing": nil, "file": file}) // only strings
	return "json:" + string(options)
}

// baseUsers returns the instances that need each base, by its path. An instance that is not
// migrated is listed under paths in the cache.
func (m *Manager) baseUsers(names []string) (map[string][]string, error) {
	users := map[string][]string{}
	for _, name := range names {
		r, err := m.load(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ccloudvm.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot tell which images are in use: %w", err)
		}
		disk := m.Layout.image(r).Disk
		for _, path := range []string{disk, filepath.Dir(disk)} {
			users[path] = append(users[path], name)
		}
		for _, mount := range r.Spec.VM.Mounts {
			users[mount.Path] = append(users[mount.Path], name)
		}
	}
	return users, nil
}

// sweepBases removes the bases that no instance needs and no later create can use.
func (m *Manager) sweepBases(ctx context.Context) error {
	bases := m.Layout.bases()
	if !slices.ContainsFunc(bases.List(), func(b base.Base) bool { return !b.Cached() }) {
		return nil
	}
	sweep := func(names []string) error {
		users, err := m.baseUsers(names)
		if err != nil {
			return err
		}
		for _, b := range bases.List() {
			if len(users[bases.Path(b.ID)]) == 0 && !b.Cached() {
				err = errors.Join(err, bases.Remove(b.ID))
			}
		}
		return err
	}
	// Without the allocation lock, an instance that is being renamed would be missed.
	return bases.Locked(ctx, func() error { return m.allocate(ctx, sweep) })
}
