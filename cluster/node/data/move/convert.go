package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/driver/prefill"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A conversion copies a volume between the node's disk and Ceph (docs/adr/0110). It is a source's
// session, whose target is a goroutine at the other end of a pipe. A precopy.Copy would be simpler,
// but it copies a changed file whole, and a database's large files always change.

// Ceph is the part of ceph.Driver that conversions use.
type Ceph interface {
	Find(ctx context.Context, id string) (storage.Place, error)
	Delete(ctx context.Context, id string) error
	Fence(ctx context.Context, id string, token uint64) error

	Mount(ctx context.Context, id string, token uint64, user string) (storage.Place, error)
	Unmount(ctx context.Context, id, user string) error

	StageFiles(ctx context.Context, owner string, v storage.Volume, fill func(ctx context.Context, directory string) error) error
	Commit(ctx context.Context, owner, id string) error
	Drop(ctx context.Context, owner string) error
}

// conversion is the part of a source's session that replaces the target and the link to it.
type conversion struct {
	*source
	volume cluster.Part
}

func (s *source) beginConversion(ctx context.Context) error {
	if err := s.checkCeph(); err != nil {
		return err
	}
	c, a := conversion{s, s.request.MoveSet.Volumes[0]}, s.attempt
	c.volume.Name = cmp.Or(c.volume.Name, c.volume.Volume)
	s.manifest.Parts = []part{{origin: origin{Volume: c.volume.Volume, name: "volume " + c.volume.Name}}}
	if err := s.create(a, s.manifest); err != nil {
		return err
	}
	if err := os.Symlink(c.volume.Volume, a.path(convertedLink)); err != nil {
		return cluster.DiskFull(s.host.Name(), err)
	}
	p := &s.manifest.Parts[0]
	place, err := c.openOriginal(ctx)
	if err == nil {
		err = prefill.Finish(ctx, place.Directory)
	}
	if err != nil {
		return err
	}
	p.directory, p.Bytes = place.Directory, usage.Allocated(place.Directory)

	near, far := net.Pipe()
	s.progress.expect("", p.Bytes)
	s.copies = []*directoryCopy{{part: *p, sender: precopy.NewSender(near, p.directory, precopy.Options{Report: c.pace(ctx)})}}
	a.received = make(chan struct{})
	go func() { // the session does not wait for it, so that instances resume while Ceph hangs
		defer close(a.received)
		defer far.Close()
		if err := c.receive(ctx, far); err != nil {
			a.cancel(err)
			return
		}
		s.notices <- notice{Reached: complete}
	}()
	return s.expect(ctx, accepted)
}

func (c conversion) openOriginal(ctx context.Context) (storage.Place, error) {
	id := c.volume.Volume
	if c.request.Storage == cluster.StorageCeph {
		return c.config.Volumes.Find(ctx, id)
	}
	return c.config.Ceph.Mount(ctx, id, c.request.Tokens[id], c.request.Attempt)
}

// pace returns a function that counts copied bytes, and limits their rate until the pause begins.
func (c conversion) pace(ctx context.Context) func(bytes int64) {
	var due time.Time
	return func(bytes int64) {
		c.progress.addFiles(bytes)
		c.converted.Add(bytes)
		if rate := c.bandwidth(); rate > 0 && c.paused.Load() == nil {
			if time.Since(due) > time.Second {
				due = time.Now()
			}
			due = due.Add(time.Duration(bytes * int64(time.Second) / rate))
			_ = wait.Sleep(ctx, time.Until(due)) // the pass checks the context
		}
	}
}

// receive returns when the staged copy is complete and durable.
func (c conversion) receive(ctx context.Context, conn net.Conn) error {
	if c.request.Storage == cluster.StorageCeph {
		return c.stageInCeph(ctx, conn)
	}
	files := local.PlaceIn(c.attempt.path(volumesDir, c.volume.Volume), cluster.ContentFiles).Directory
	err := c.reserveRoom(ctx, c.attempt, c.manifest.bytes())
	if err == nil {
		err = makeDirectory(filepath.Dir(files))
	}
	if err == nil {
		err = c.fill(ctx, conn, files, func(bytes int64) error { return disk.CheckRoom(c.attempt.directory, bytes) })
	}
	if isFull(err) {
		return fmt.Errorf("%w: the disk of %s has no room for the %d MiB in volume %s; delete files, or ask an operator to free some space there",
			cluster.ErrNoCapacity, c.host.Name(), c.manifest.mib(), c.volume.Name)
	}
	return err
}

func (c conversion) stageInCeph(ctx context.Context, conn net.Conn) error {
	v := storage.Volume{ID: c.volume.Volume, Content: cluster.ContentFiles, SizeMiB: c.volume.SizeMiB}
	tooSmall := fmt.Errorf("%w: the files of volume %s need more than its %d MiB, which are a hard limit in Ceph; first run `ciao update volume %[2]s --size %[4]dMiB`",
		cluster.ErrNoCapacity, c.volume.Name, v.SizeMiB, 2*max(v.SizeMiB, c.manifest.mib()))
	if c.manifest.mib() > v.SizeMiB {
		return tooSmall
	}
	// Commit would replace such an image. It is the newer copy if a restored store has missed a
	// conversion whose node is gone.
	if _, err := c.config.Ceph.Find(ctx, v.ID); err == nil {
		return fmt.Errorf("%w: Ceph still has the image %s from an earlier conversion, which may have other data; ask an operator to rename it with `rbd rename`",
			cluster.ErrConflict, v.ID)
	} else if !errors.Is(err, cluster.ErrNotFound) {
		return err
	}
	return c.config.Ceph.StageFiles(ctx, c.request.Attempt, v, func(ctx context.Context, directory string) error {
		// The driver cancels ctx if Ceph fills up, and writes then block.
		defer context.AfterFunc(ctx, func() { c.attempt.cancel(context.Cause(ctx)) })()
		err := c.fill(ctx, conn, directory, nil)
		if errors.Is(err, syscall.ENOSPC) {
			c.attempt.cancel(tooSmall)
		}
		return err
	})
}

func (c conversion) fill(ctx context.Context, conn net.Conn, directory string, room func(int64) error) error {
	c.notices <- notice{Reached: accepted}
	c.notices <- notice{Reached: fetched}
	_, err := precopy.Receive(ctx, conn, directory, precopy.Options{Room: room})
	return err
}
