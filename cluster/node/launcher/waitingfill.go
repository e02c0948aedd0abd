package launcher

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/prefill"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// The VOLUME directories of a moved or restored container wait in the worker's area until the
// driver imports (adopts) them into the container. A new volume that is mounted over such data must
// be filled from it, not from the image or from the container's previous files.

// adoptBeforeMounts adopts the waiting data before the driver mounts the instance's volumes, if an
// empty volume overlaps that data, or if any mount covers moved data, which has no other copy. A
// container gets a VOLUME directory only if no volume covers it, so a missing container is first
// created without volumes, in the previous generation.
func (j *job) adoptBeforeMounts(ctx context.Context, instance driver.Instance, tell func(step, message string)) error {
	config := &j.launcher.config
	if instance.Kind != cluster.KindContainer || config.Restored == nil || len(instance.Volumes)+len(instance.Spec.HostMounts) == 0 {
		return nil
	}
	waiting, err := config.Restored.Waiting(instance.ID)
	if err != nil || len(waiting) == 0 {
		return err
	}
	moved := config.Mover != nil && config.Mover.Brought(instance.ID)
	affects := func(v driver.Volume) bool {
		covers := slices.ContainsFunc(waiting, func(data driver.OwnData) bool { return isWithin(data.Target, v.Target) })
		inside := slices.ContainsFunc(waiting, func(data driver.OwnData) bool { return isWithin(v.Target, data.Target) })
		return covers && moved || (covers || inside) && mayBeFilled(v)
	}
	hides := func(m cluster.HostMount) bool { return affects(driver.Volume{Target: m.Target, ReadOnly: true}) } // it is never filled
	if !slices.ContainsFunc(instance.Volumes, affects) && !slices.ContainsFunc(instance.Spec.HostMounts, hides) {
		return nil
	}
	status, err := j.driver.Status(ctx, instance.ID)
	// Generation 0 may be a temporary container that an interrupted Create has left.
	if err == nil && (status.Condition == driver.Absent || status.Generation == 0) {
		instance.Generation, instance.Volumes, instance.Spec.HostMounts = instance.Generation-1, nil, nil
		err = j.driver.Create(ctx, instance, tell)
	}
	if err != nil {
		return err
	}
	return j.adopt(ctx)
}

// isWithin reports whether a path is a directory or lies below it.
func isWithin(path, directory string) bool {
	relative, err := filepath.Rel(directory, path)
	return err == nil && filepath.IsLocal(relative)
}

// fillAndDiscard deletes an instance that has waiting data but no record, so that fillVolumes
// cannot create it. It runs in its own goroutine, and ignores repeated commands meanwhile.
func (l *Launcher) fillAndDiscard(d payload.Delete) {
	if _, already := l.busy.LoadOrStore(d.Instance, true); already {
		return
	}
	l.group.Go(func() {
		defer l.busy.Delete(d.Instance)
		ctx, cancel := context.WithTimeout(l.life, l.config.scaled(adoptLimit))
		defer cancel()
		filled, err := l.fillFromWaiting(ctx, d)
		if err == nil {
			err = l.discardWaiting(d)
		}
		if err != nil {
			l.logger.Error("cannot copy the files of a deleted instance into its new volumes; retrying", "instance", d.Instance, "error", err)
			return // the controller repeats the command
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if known := l.tombstones.byInstance[d.Instance].volumes; known == nil {
			l.tombstones.add(d.Instance, d.Generation, filled)
		}
		l.reportGone(d.Instance, d.Generation)
	})
}

// fillFromWaiting returns the ids of the Delete's volumes that have files afterwards.
func (l *Launcher) fillFromWaiting(ctx context.Context, d payload.Delete) (filled []string, err error) {
	waiting, err := l.config.Restored.Waiting(d.Instance)
	if err != nil {
		return nil, err
	}
	sorting.Sort(waiting, func(a, b driver.OwnData) int { return cmp.Compare(a.Target, b.Target) }) // outer ones first
	for _, v := range d.Volumes {
		keeper, err := l.keeperOf(v)
		if err != nil || v.Content != cluster.ContentFiles || v.ReadOnly || v.Subpath != "" {
			continue
		}
		if copies := coveredBy(v.Target, waiting); len(copies) > 0 && !v.Made {
			volume, err := l.makeVolume(ctx, v, func(string) {})
			if err == nil {
				err = prefill.FillVolume(ctx, volume, prefill.User{}, func(into string) (bool, error) { return true, copyAll(ctx, copies, into) })
			}
			if err != nil {
				return nil, err
			}
		}
		if place, err := keeper.Find(ctx, v.ID); err == nil && !mayBeFilled(driver.Volume{Place: place}) {
			filled = append(filled, v.ID)
		}
	}
	return filled, nil
}

// covered is a directory of waiting data, and its path in a volume.
type covered struct{ from, to string }

// coveredBy lists the waiting directories at or below a target. It follows no symbolic link.
func coveredBy(target string, waiting []driver.OwnData) (all []covered) {
	for _, data := range waiting {
		if data.Place.Directory == "" {
			continue
		}
		if to, err := filepath.Rel(target, data.Target); err == nil && to != "." && filepath.IsLocal(to) {
			all = append(all, covered{data.Place.Directory, to})
		} else if inside, err := filepath.Rel(data.Target, target); err == nil && filepath.IsLocal(inside) {
			all = nil // it hides the outer ones
			if isPlainDirectory(data.Place.Directory, inside) {
				all = []covered{{filepath.Join(data.Place.Directory, inside), "."}}
			}
		}
	}
	return all
}

// isPlainDirectory reports whether a path below root is a directory, without links on the way.
func isPlainDirectory(root, path string) bool {
	if path == "." {
		return true
	}
	info, err := os.Lstat(filepath.Join(root, path))
	return err == nil && info.IsDir() && isPlainDirectory(root, filepath.Dir(path))
}

// copyAll copies directories into a private one. An inner directory replaces whatever an outer one
// has at its path, so that no copy writes through a tenant's link.
func copyAll(ctx context.Context, copies []covered, into string) error {
	for _, c := range copies {
		if c.to != "." {
			if err := makePlainDirectory(into, filepath.Dir(c.to)); err != nil {
				return err
			}
			if err := os.RemoveAll(filepath.Join(into, c.to)); err != nil {
				return err
			}
		}
		if err := prefill.Copy(ctx, c.from, filepath.Join(into, c.to)); err != nil {
			return err
		}
	}
	return nil
}

func makePlainDirectory(root, path string) error {
	if isPlainDirectory(root, path) {
		return nil
	}
	if err := makePlainDirectory(root, filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(root, path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Mkdir(filepath.Join(root, path), 0o755)
}
