package worker

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/prefill"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/wait"
)

// copied is a part of a capture, with the location of its copy.
type copied struct {
	cluster.Part
	place storage.Place
}

// destination says where a capture puts its copies.
type destination struct {
	// id of the snapshot or backup; the ids of clones in Ceph are derived from it
	id string
	// directory returns a part's directory, which gets the layout of a volume. If it holds an
	// earlier copy of the same files, only the changes are copied.
	directory func(cluster.Part) (string, error)
	// live, if not nil, reads the original directories between the hooks of instances with
	// `pause: false`, in place of a copy.
	live func(context.Context, []copied) error
}

// capture copies data at one instant. It returns no copies if it has called to.live. It syncs the
// copies of directories, but not those of disks.
func (j job) capture(ctx context.Context, what task.Capture, to destination) ([]copied, task.Result, error) {
	switch waiting, err := j.unadopted(ctx, what.Instance); {
	case err != nil:
		return nil, task.Result{}, err
	case len(waiting) > 0:
		return j.captureUnadopted(ctx, what, to, waiting)
	}
	return j.captureWith(ctx, what, to, nil)
}

// captureWith is like capture, but also copies restored data that no driver has adopted yet.
func (j job) captureWith(ctx context.Context, what task.Capture, to destination, own []driver.OwnData) ([]copied, task.Result, error) {
	c := &fileCapture{job: j, what: what, to: to, own: own, copies: map[string]*directoryCopy{}}
	defer c.release()
	if err := c.hold(ctx); err != nil {
		return nil, task.Result{}, err
	}
	isDisk := func(p cluster.Part) bool { return p.Content == cluster.ContentDisk }
	isVM := func(h driver.Held) bool { return h.Driver.Kind() == cluster.KindVM }
	if slices.ContainsFunc(what.Volumes, isDisk) || slices.ContainsFunc(c.held, isVM) || len(own) > 0 && own[0].Place.Directory == "" {
		return j.captureDisks(ctx, what, c.held, to, own...)
	}
	copies, err := c.run(ctx)
	if err != nil {
		return nil, task.Result{}, noRoom(err)
	}
	for _, one := range copies {
		c.result.Parts = append(c.result.Parts, one.Part)
	}
	return copies, c.result, nil
}

// fileCapture is a capture of directories.
type fileCapture struct {
	job
	what task.Capture
	to   destination
	own  []driver.OwnData // restored, but not yet adopted

	held    []driver.Held
	unhold  func()                    // nil unless the instances are held
	sources []copied                  // the originals, as of the last hold
	copies  map[string]*directoryCopy // by partName

	inCeph  []cluster.Part              // the volumes that are cloned instead
	instant func(context.Context) error // see withClones

	progress cluster.CopyProgress
	result   task.Result
}

type directoryCopy struct {
	*precopy.Copy
	source string
	place  storage.Place
	last   precopy.Result
	frozen bool // its source did not change during that pass
}

func (c *fileCapture) hold(ctx context.Context) (err error) {
	c.held, c.unhold, err = c.host.Hold(ctx, c.what.Instance, volumesOf(c.what.Volumes))
	return err
}

func (c *fileCapture) release() {
	if c.unhold != nil {
		c.unhold()
		c.unhold = nil
	}
}

// run is called with the instances held. It releases them during the early passes, so that those
// block no start or stop.
func (c *fileCapture) run(ctx context.Context) ([]copied, error) {
	if err := c.findSources(ctx); err != nil || len(c.sources)+len(c.inCeph) == 0 {
		c.result.Taken = time.Now()
		return nil, err
	}
	if c.to.live != nil && len(c.inCeph) == 0 && len(c.held) > 0 && !slices.ContainsFunc(c.held, c.pauses) {
		return nil, c.betweenHooks(ctx, func(bool) error { return c.readLive(ctx) })
	}
	c.release()
	if err := c.earlyPasses(ctx); err != nil {
		return nil, err
	}
	clones, err := c.withClones(ctx, func() error { return c.finish(ctx) })
	if err != nil {
		return nil, err
	}
	copies, err := c.flush()
	return append(clones, copies...), err
}

// finish holds the instances again, and completes the copies between their hooks.
func (c *fileCapture) finish(ctx context.Context) error {
	if err := c.hold(ctx); err != nil {
		return err
	}
	defer c.release()
	if err := c.findSources(ctx); err != nil {
		return err
	}
	return c.betweenHooks(ctx, func(prepared bool) error {
		if prepared { // the hooks may have written a large dump
			if err := cmp.Or(c.earlyPasses(ctx), c.flushMounts(ctx)); err != nil {
				return err
			}
		}
		return c.lastPass(ctx)
	})
}

func (c *fileCapture) pauses(h driver.Held) bool { return c.what.Options[h.ID].Pauses() }

// findSources lists the directories. The instances are held.
func (c *fileCapture) findSources(ctx context.Context) error {
	c.sources, c.inCeph = nil, nil
	for _, part := range c.what.Volumes {
		if isInCeph(part) {
			c.inCeph = append(c.inCeph, part)
			continue
		}
		place, err := c.Volumes.Find(ctx, part.Volume)
		if err == nil {
			err = prefill.Finish(ctx, place.Directory)
		}
		if err != nil {
			return err
		}
		c.sources = append(c.sources, copied{part, place})
	}
	own := slices.Clone(c.own)
	for _, h := range c.held {
		owner, able := h.Driver.(driver.Owner)
		if !able || h.ID != c.what.Instance {
			continue
		}
		its, err := owner.OwnData(ctx, h.ID)
		if err != nil {
			return err
		}
		own = append(own, its...)
	}
	for _, data := range own {
		c.sources = append(c.sources, copied{cluster.Part{Role: data.Role, Target: data.Target, Content: cluster.ContentFiles}, data.Place})
	}
	return nil
}

func (c *fileCapture) readLive(ctx context.Context) error {
	c.result.Taken = time.Now()
	var before []os.FileInfo
	for _, source := range c.sources {
		info, err := os.Lstat(source.place.Directory)
		if err != nil {
			return err
		}
		before = append(before, info)
	}
	if err := c.to.live(ctx, c.sources); err != nil {
		return err
	}
	for i, source := range c.sources {
		if err := precopy.CheckPresent(source.place.Directory, before[i]); err != nil {
			return err
		}
	}
	return nil
}

func (c *fileCapture) earlyPasses(ctx context.Context) error {
	for passes := []precopy.Result(nil); ; {
		again, after := precopy.Next(passes)
		if !again {
			return nil
		}
		if err := wait.Sleep(ctx, after); err != nil {
			return context.Cause(ctx)
		}
		result, err := c.pass(ctx, precopy.Early, "copying files")
		if err != nil {
			return err
		}
		passes = append(passes, result)
	}
}

// open opens a copy for each source that has none yet.
func (c *fileCapture) open(ctx context.Context) error {
	for _, source := range c.sources {
		name := partName(source.Part)
		if c.copies[name] != nil && c.copies[name].source == source.place.Directory {
			continue
		}
		directory, err := c.to.directory(source.Part)
		if err != nil {
			return err
		}
		one := &directoryCopy{source: source.place.Directory, place: local.PlaceIn(directory, cluster.ContentFiles)}
		if one.Copy, err = precopy.Open(one.source, one.place.Directory, c.copyOptions(ctx, directory, &c.progress, c.rest)); err != nil {
			return err
		}
		c.copies[name] = one
	}
	return nil
}

func (c *fileCapture) pass(ctx context.Context, mode precopy.Mode, step string) (all precopy.Result, err error) {
	c.step(step)
	if err := c.open(ctx); err != nil {
		return all, err
	}
	for _, source := range c.sources {
		one := c.copies[partName(source.Part)]
		if one.last, err = one.Pass(ctx, mode); err != nil {
			return all, fmt.Errorf("%s: %w", describePart(source.Part), err)
		}
		all, one.frozen = all.Add(one.last), mode == precopy.Frozen
	}
	return all, nil
}

func (c *fileCapture) step(step string) {
	c.progress.Step = step
	c.report(c.progress)
}

// lastPass completes the copies while the instances are paused, except those with `pause: false`.
func (c *fileCapture) lastPass(ctx context.Context) error {
	mode, writers := precopy.Frozen, []driver.Held(nil)
	for _, h := range c.held {
		if h.Running && c.pauses(h) {
			writers = append(writers, h)
		} else if h.Running {
			mode = precopy.Live
		}
	}
	if err := c.open(ctx); err != nil { // it may remove an earlier copy, which takes long
		return err
	}
	var err error
	c.result.Pause, err = c.whilePaused(ctx, writers, func(ctx context.Context) error {
		c.result.Taken = time.Now()
		if err := c.instant(ctx); err != nil {
			return err
		}
		_, err := c.pass(ctx, mode, "copying the last changes")
		return err
	})
	return err
}

// whilePaused pauses the writers and calls do. They resume at the smallest max_pause, even if do
// hangs in a system call.
func (c *fileCapture) whilePaused(ctx context.Context, writers []driver.Held, do func(context.Context) error) (time.Duration, error) {
	if len(writers) == 0 {
		return 0, do(ctx)
	}
	limitOf := func(h driver.Held) time.Duration { return c.what.Options[h.ID].PauseLimit() }
	strictest := slices.MinFunc(writers, func(a, b driver.Held) int { return cmp.Compare(limitOf(a), limitOf(b)) })
	tooLong := fmt.Errorf("%w: the copy needs a pause of more than %s, so instance %s has resumed; raise snapshot.max_pause, "+
		"keep the node's volumes on XFS or Btrfs, or write a dump in snapshot.before and set snapshot.pause: false",
		cluster.ErrTimeout, limitOf(strictest), strictest.Name)
	begun := time.Now()
	paused, end := context.WithTimeoutCause(ctx, limitOf(strictest), tooLong)
	defer end()
	var err error
	for _, h := range writers {
		if err == nil {
			err = cluster.Wrap(h.Guard.Pause(paused), "pause instance %s", h.Name)
		}
	}
	resumed := make(chan error, 1)
	context.AfterFunc(paused, func() {
		var err error
		for _, h := range writers {
			err = cmp.Or(err, cluster.Wrap(h.Guard.Resume(context.WithoutCancel(ctx)), "resume instance %s", h.Name))
		}
		resumed <- err
	})
	if err == nil {
		err = do(paused)
	}
	// The copy is valid only if no writer has resumed yet. Check the clock too, because the
	// context's timer may fire late.
	if paused.Err() != nil {
		err = context.Cause(paused)
	} else if time.Since(begun) >= limitOf(strictest) {
		err = tooLong
	}
	end()
	err = cmp.Or(err, <-resumed)
	return time.Since(begun), err
}

// flush writes the copies to disk.
func (c *fileCapture) flush() (copies []copied, err error) {
	c.step("writing the copy to disk")
	for _, source := range c.sources {
		one := c.copies[partName(source.Part)]
		if err := one.Flush(); err != nil {
			return nil, err
		}
		source.place, source.Bytes = one.place, one.last.Bytes
		if one.frozen {
			source.UniqueBytes = source.Bytes
		}
		if source.Role != cluster.PartVolume {
			source.SizeMiB = (source.Bytes + 1<<20 - 1) >> 20
		}
		if one.last.Skipped > 0 {
			c.warn("%s: sockets and devices are not copied, such as %.100q (%d in all)", describePart(source.Part), one.last.Example, one.last.Skipped)
		}
		copies = append(copies, source)
	}
	return copies, nil
}

func (c *fileCapture) warn(format string, arguments ...any) {
	c.result.Warnings = append(c.result.Warnings, fmt.Sprintf(format, arguments...))
}

// rest estimates the additional space that the copies need.
func (c *fileCapture) rest() (bytes int64) {
	for _, source := range c.sources {
		// The copy's parent also holds the index of hard links.
		bytes += usage.Allocated(source.place.Directory) - usage.Allocated(filepath.Dir(c.copies[partName(source.Part)].place.Directory))
	}
	return bytes
}
