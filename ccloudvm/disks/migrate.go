package disks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/base"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// Instances with record versions 1 and 2 use their image in the cache. A migration has three steps,
// each of which can be repeated after a crash: the image becomes a base, the record names the base,
// and relink rewrites the disk's header as soon as QEMU does not have the disk open.

// MigrateAll migrates all instances that are not locked, so that the cache can be cleared
// afterwards. It reports no errors: an instance that cannot be migrated says why when it is
// started.
func (s Store) MigrateAll(ctx context.Context) {
	names, _ := s.Layout.Names()
	// A running instance may hold the last copy of an image that the others need.
	for _, wantRunning := range []bool{true, false} {
		for _, name := range names {
			if r, err := s.Layout.Load(name); err != nil || r.Base != "" || r.Image.Disk == "" {
				continue
			}
			if _, running := s.Layout.Process(name); running != wantRunning {
				continue
			}
			held, err := state.Acquire(s.Layout.Dir(name)+state.LockSuffix, fmt.Sprintf("a migration (process %d)", os.Getpid()))
			if err != nil {
				continue
			}
			if r, err := s.Layout.Load(name); err == nil && s.Migrate(ctx, r) == nil {
				s.FinishMigration(ctx, r)
			}
			held.Release()
		}
	}
}

// FinishMigration relinks a disk that is not in use. If that fails, Check does it later.
func (s Store) FinishMigration(ctx context.Context, r *state.Record) {
	if _, running := s.Layout.Process(r.Name); !running && r.Base != "" {
		_ = s.relink(ctx, r)
	}
}

// Migrate gives a locked instance a base, unless it has one.
func (s Store) Migrate(ctx context.Context, r *state.Record) error {
	if r.Base != "" || r.Image.Disk == "" {
		return nil
	}
	err := s.Layout.Bases().Locked(ctx, func() error {
		original, err := s.originalBase(ctx, r)
		if err != nil {
			return err
		}
		if err := s.migrateMounts(ctx, r); err != nil {
			return err
		}
		r.Base = original.ID
		return s.Layout.Save(r)
	})
	var known *ccloudvm.Error
	var file *fs.PathError
	switch {
	case err == nil || errors.As(err, &known):
		return err
	case errors.Is(err, fs.ErrNotExist) && errors.As(err, &file):
		return lostBase(r, file.Path, "is missing")
	}
	return ccloudvm.HostError("cannot move the base image of "+r.Name+" out of the cache", err)
}

// originalBase keeps the image that an instance's disk was created on.
func (s Store) originalBase(ctx context.Context, r *state.Record) (base.Base, error) {
	bases := s.Layout.Bases()
	if open := s.deletedImage(r); open != "" {
		from := r.Image
		from.Disk = open
		if _, err := os.Stat(from.Kernel); err != nil {
			from.Kernel, from.Initrd = "", "" // repairBase finds another
		}
		return bases.Add(ctx, r.Image, from)
	}
	const replaced = "was replaced by a different image, and using it would corrupt the disk"
	seed, err := s.diskSeed(ctx, r)
	if err != nil {
		return base.Base{}, err
	}
	for _, b := range bases.List() { // kept for another instance
		same := b.Digest() == r.Image.Digest
		if !same && seed != nil && b.Source.Digest == r.Image.Digest {
			has, _ := s.ext4Seed(ctx, r, bases.Image(b.ID, r.Image).Disk)
			same = bytes.Equal(has, seed)
		}
		if same {
			return b, nil
		}
	}
	if _, err := os.Stat(r.Image.Disk); err != nil {
		return base.Base{}, err
	}
	if seed != nil {
		if has, _ := s.ext4Seed(ctx, r, r.Image.Disk); !bytes.Equal(has, seed) {
			return base.Base{}, lostBase(r, r.Image.Disk, replaced)
		}
	}
	b, err := bases.Keep(ctx, r.Image)
	if err == nil && r.Image.Origin == image.Downloaded && b.Digest() != r.Image.Digest {
		return base.Base{}, lostBase(r, r.Image.Disk, replaced)
	}
	return b, err
}

// deletedImage returns a path in /proc to the instance's image if that is no longer in the cache,
// but the instance's QEMU has it open.
func (s Store) deletedImage(r *state.Record) string {
	p, running := s.Layout.Process(r.Name)
	if !running {
		return ""
	}
	suffix := filepath.Base(r.Image.Disk)
	if r.Image.Origin == image.Built {
		suffix = filepath.Join(filepath.Base(filepath.Dir(r.Image.Disk)), suffix)
	}
	cached, _ := os.Stat(r.Image.Disk)
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID))
	for _, path := range descriptors {
		target, _ := os.Readlink(path)
		if !strings.HasSuffix(strings.TrimSuffix(target, " (deleted)"), suffix) {
			continue
		}
		if open, err := os.Stat(path); err == nil && !os.SameFile(open, cached) {
			return path
		}
	}
	return ""
}

// diskSeed identifies the build that an instance's disk was created on, or returns nil if that is
// unknown. Each build of a recipe has the same path and digest, but a new ext4 file system, and the
// guest's first mount copies the superblock into the overlay.
func (s Store) diskSeed(ctx context.Context, r *state.Record) ([]byte, error) {
	if r.Image.Origin != image.Built {
		return nil, nil
	}
	chain, err := chain(s.Layout, r)
	for _, link := range chain {
		if seed, err := s.ext4Seed(ctx, r, link.path); seed != nil || err != nil {
			return seed, err
		}
	}
	return nil, err
}

// ext4Seed returns the random hash seed of the ext4 superblock in a qcow2 file, ignoring backing
// files, or nil if there is none. Unlike the UUID, the seed survives tune2fs -U.
func (s Store) ext4Seed(ctx context.Context, r *state.Record, path string) ([]byte, error) {
	const magic, seed = 1024 + 0x38, 1024 + 0xec
	scratch := s.Layout.File(r.Name, "superblock")
	defer os.Remove(scratch)
	if _, err := qemuImg(ctx, "dd", "-U", "-O", "raw", "bs=2048", "count=1", "if="+withoutBacking(path, true), "of="+scratch); err != nil {
		return nil, err
	}
	head, err := os.ReadFile(scratch)
	if len(head) < 2048 || string(head[magic:magic+2]) != "\x53\xef" {
		return nil, err
	}
	return head[seed : seed+16], nil
}

// migrateMounts keeps the images that the guest has mounted for its own VMs. One that is gone
// becomes an empty directory, because a suspended guest needs the same devices.
func (s Store) migrateMounts(ctx context.Context, r *state.Record) error {
	bases := s.Layout.Bases()
	for _, name := range r.Spec.Images {
		mount, found := r.ImageMount(name)
		if !found {
			continue
		}
		kept, err := bases.Keep(ctx, image.Image{Name: name, Format: "qcow2", Origin: image.Built}.In(mount.Path))
		if errors.Is(err, fs.ErrNotExist) {
			kept.ID = "empty"
			err = os.MkdirAll(bases.Path(kept.ID), 0o755)
		}
		if err != nil {
			return err
		}
		mount.GuestPath, mount.Path = mount.InGuest(), bases.Path(kept.ID)
		r.SetMount(mount)
	}
	return nil
}
