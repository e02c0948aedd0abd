package disks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/base"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// lostBase says that a file that an instance needs is unusable, and how to get it back.
func lostBase(r *state.Record, path, problem string) error {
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
func (s Store) repairBase(ctx context.Context, r *state.Record) error {
	bases := s.Layout.Bases()
	_, _ = bases.Keep(ctx, r.Image) // another content becomes another base
	err := bases.Check(ctx, r.Base, r.Image)
	var file *fs.PathError
	from := s.Layout.Image(r)
	if !errors.As(err, &file) || file.Path == from.Disk {
		return err
	}
	// Only the kernel is lost. That of another build cannot harm the disk, and reaches its data.
	entry, _ := image.Find(r.Image.Name)
	cached, _ := s.Images.List()
	for _, other := range cached {
		if other.Name == (image.Recipe{Suite: entry.Suite, Arch: r.Arch().Name}).Name() && other.Kernel != "" {
			from.Kernel, from.Initrd = other.Kernel, other.Initrd
			_, err = bases.Add(ctx, r.Image, from)
			break
		}
	}
	return err
}

// baseUsers returns the instances that need each base, by its path. An instance that is not
// migrated is listed under paths in the cache.
func (s Store) baseUsers(names []string) (map[string][]string, error) {
	users := map[string][]string{}
	for _, name := range names {
		r, err := s.Layout.Load(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ccloudvm.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot tell which images are in use: %w", err)
		}
		disk := s.Layout.Image(r).Disk
		for _, path := range []string{disk, filepath.Dir(disk)} {
			users[path] = append(users[path], name)
		}
		for _, mount := range r.Spec.VM.Mounts {
			users[mount.Path] = append(users[mount.Path], name)
		}
	}
	return users, nil
}

// SweepBases removes the bases that no instance needs and no later create can use.
func (s Store) SweepBases(ctx context.Context) error {
	bases := s.Layout.Bases()
	if !slices.ContainsFunc(bases.List(), func(b base.Base) bool { return !b.Cached() }) {
		return nil
	}
	sweep := func(names []string) error {
		users, err := s.baseUsers(names)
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
	return bases.Locked(ctx, func() error { return s.Layout.Allocate(ctx, sweep) })
}
