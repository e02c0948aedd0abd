package subject

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// partsDirectory exposes the parts that were mounted only by subpath, or hidden by another mount.
const partsDirectory = "/.parts"

// Mounts returns the paths at which users find the copy's files: those of its instance. It refuses
// a copy whose files cannot be read.
func (c Copy) Mounts() (mounts []task.Mount, err error) {
	if c.Tenant == state.Operator {
		return nil, fmt.Errorf("%w: %s holds the cluster's own state, not files; choose a backup of a tenant", cluster.ErrInvalid, c.Title)
	}
	if c.state != cluster.CopyReady {
		return nil, state.Conflictf("%s is %s; only the files of a ready one can be read", c.Title, c.state)
	}
	if err := c.check(); err != nil {
		return nil, err
	}
	for _, role := range []cluster.PartRole{cluster.PartVolume, cluster.PartImageVolume} { // volumes cover VOLUME directories
		for _, p := range c.Parts {
			if p.Role == role && p.Content == cluster.ContentFiles {
				mounts = c.mount(mounts, p)
			}
		}
	}
	switch ref := strings.Replace(c.Title, " ", "/", 1); {
	case len(mounts) > 0:
		return mounts, nil
	case len(c.Parts) == 0:
		return nil, fmt.Errorf("%w: %s has no files, because its instance had no data", cluster.ErrInvalid, c.Title)
	case c.Subject.Instance == nil:
		return nil, fmt.Errorf("%w: %s holds a disk, whose files only a VM can read; run `ciao create volume --from %s`, and attach that volume to a VM",
			cluster.ErrInvalid, c.Title, ref)
	default:
		return nil, fmt.Errorf("%w: %s holds disks, whose files only a VM can read; run `ciao create instance --from %s --name NAME`, and copy them from that VM with scp",
			cluster.ErrInvalid, c.Title, ref)
	}
}

// mount appends the mounts of a part. At least one of them shows all of it.
func (c Copy) mount(mounts []task.Mount, p cluster.Part) []task.Mount {
	places := []cluster.VolumePlace{{Target: p.Target}}
	for _, v := range c.Subject.Volumes {
		switch {
		case p.Role != cluster.PartVolume || v.ID != p.Volume:
		case c.Subject.Instance != nil:
			places = v.PlacesIn(c.Subject.Instance.ID)
		case p.Target == "" || v.Place.Subpath != "":
			places = []cluster.VolumePlace{{Target: "/"}}
		}
	}
	whole := false
	for _, place := range places[:min(len(places), cluster.MaxMountsPerInstance)] {
		if place.Target != "" && !slices.ContainsFunc(mounts, func(m task.Mount) bool { return m.Path == place.Target }) {
			mounts = append(mounts, task.Mount{Path: place.Target, Part: p.ID, Subpath: place.Subpath})
			whole = whole || place.Subpath == ""
		}
	}
	if whole {
		return mounts
	}
	return append(mounts, task.Mount{Path: path.Join(partsDirectory, cmp.Or(p.Name, p.Volume, "VOLUME"+p.Target)), Part: p.ID})
}
