package process

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/prefill"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
)

// Stores implements driver.Storer. A process finds a volume's files in a directory.
func (d *Driver) Stores(content cluster.VolumeContent) bool { return content == cluster.ContentFiles }

// bound is a volume's mount in the process's own mount namespace, so it disappears with the
// process.
func bound(v driver.Volume) specs.Mount {
	access := "rw"
	if v.ReadOnly {
		access = "ro"
	}
	return specs.Mount{Destination: v.Target, Type: "bind", Source: v.Place.Directory, Options: []string{"bind", "rprivate", "nosuid", "nodev", access}}
}

// sources returns volumes with the directories that they are mounted from. Those of subpaths exist
// only while they are staged.
func sources(id string, volumes []driver.Volume) []driver.Volume {
	volumes = slices.Clone(volumes)
	for i, v := range volumes {
		volumes[i].Place.Directory = subpath.Source(id, v)
	}
	return volumes
}

// toFill returns a test for the volumes that get a copy of what they cover: empty ones that the
// earlier description does not have as writable. If it has one, its user has emptied it.
func toFill(before *description) func(driver.Volume) bool {
	var filled []driver.Volume
	// Under layout 0 an outer volume could hide an inner one, and has its data then.
	if before != nil && (before.Layout > 0 || len(before.Volumes) == 1) {
		filled = before.Volumes
	}
	return func(v driver.Volume) bool {
		same := func(had driver.Volume) bool {
			return had.Place.Directory == v.Place.Directory && had.Target == v.Target && !had.ReadOnly
		}
		if !prefill.Wanted(v) || slices.ContainsFunc(filled, same) {
			return false
		}
		empty, _ := prefill.Empty(v.Place.Directory) // after an error it is true, and fill reports it
		return empty
	}
}

// arrangeVolumes mounts the volumes into a view, outer ones first, and fills the unfilled ones.
// A link in the image or in a volume can nest targets that look unrelated, so each target is
// resolved with the volumes before it in place.
func arrangeVolumes(ctx context.Context, v view, described description, unfilled func(driver.Volume) bool) (view, error) {
	for left := sources(described.ID, described.Volumes); len(left) > 0; {
		next, target := 0, ""
		for i, volume := range left {
			resolved, _, _ := v.resolve(volume.Target) // a missing target is made at the start
			resolved = cmp.Or(resolved, volume.Target)
			if i == 0 || strings.Count(resolved, "/") < strings.Count(target, "/") {
				next, target = i, resolved
			}
		}
		volume := left[next]
		left = slices.Delete(left, next, next+1)
		err := v.admits(volume, target)
		wanted := unfilled(volume)
		volume.Target = target
		if err == nil && wanted {
			err = fill(ctx, v, volume, described)
		}
		if err != nil {
			return v, fmt.Errorf("volume %s: %w", volume.Name, err)
		}
		v = v.with([]driver.Volume{volume})
	}
	return v, nil
}

// admits checks that a volume can be mounted at its resolved target without hiding another one.
func (v view) admits(volume driver.Volume, target string) error {
	if target == "/" || within(target, "/proc") || within(target, "/sys") || within(target, "/dev") {
		return fmt.Errorf("%w: %s is a link to %s; choose another target", cluster.ErrInvalid, volume.Target, target)
	}
	var outer driver.Volume
	for _, other := range v.volumes {
		if within(other.Target, target) {
			return fmt.Errorf("%w: %s leads to %s and would hide volume %s; choose another target", cluster.ErrInvalid, volume.Target, target, other.Name)
		}
		if within(target, other.Target) {
			outer = other
		}
	}
	if _, _, err := v.find(target); outer.ReadOnly && missing(err) {
		return fmt.Errorf("%w: the read-only volume %s has no directory %s to mount it on; create it there, or choose another target", cluster.ErrInvalid, outer.Name, target)
	}
	return nil
}

// fill copies into an empty volume what it is about to cover, so that a new volume hides no file:
// from the outer volume if that has anything there, otherwise from the root directory. The node's
// own files are not copied. The process's user gets access to a writable volume.
func fill(ctx context.Context, v view, volume driver.Volume, described description) error {
	as := prefill.User{UID: int(described.UID), GID: int(described.GID)}
	for _, group := range described.Groups {
		as.Groups = append(as.Groups, int(group))
	}
	return prefill.FillVolume(ctx, volume, as, func(into string) (found bool, err error) {
		from := view{root: v.root, volumes: v.volumes}.directoryAt(volume.Target)
		if empty, _ := prefill.Empty(from); empty {
			from = view{root: v.root}.directoryAt(volume.Target)
		}
		if from == "" {
			return false, nil // the start reports whatever is in the way
		}
		return true, prefill.Copy(ctx, from, into)
	})
}

// directoryAt is the node's path of a directory to copy; empty when there is none. One in a shared
// volume does not count, because another instance could replace a part of the path with a link.
func (v view) directoryAt(name string) string {
	inside, _, err := v.resolve(name)
	if volume, _ := v.holder(inside); volume.Shared {
		return ""
	}
	real := v.outside(inside)
	if info, failed := os.Lstat(real); err != nil || failed != nil || !info.IsDir() {
		return ""
	}
	return real
}
