package container

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Stores implements driver.Storer. A container finds a volume's files in a directory.
func (d *Driver) Stores(content cluster.VolumeContent) bool { return content == cluster.ContentFiles }

// ownVolume is an anonymous volume that the engine made for a VOLUME of the image. To the user it
// is a directory of the container's root: it lives as long as the instance, and an attached volume
// at or above its path covers it.
type ownVolume struct {
	Name   string `json:"name"`
	Target string `json:"target"`
	// Beside has the fingerprints of the volumes that were attached when it was made. They never
	// cover it: earlier releases let the engine mount it inside one of them, and the data is here.
	Beside []string `json:"beside,omitempty"`
}

// anonymousName matches the random names of anonymous volumes, which nobody can guess.
var anonymousName = lazyregexp.New(`^[0-9a-f]{64}$`)

// ownVolumes adds a container's anonymous volumes to those that are recorded.
func ownVolumes(found container.InspectResponse, recorded []ownVolume) []ownVolume {
	all := slices.Clone(recorded)
	for _, m := range found.Mounts {
		if m.Type != mount.TypeVolume || slices.ContainsFunc(all, func(v ownVolume) bool { return v.Name == m.Name }) {
			continue
		}
		own := ownVolume{Name: m.Name, Target: absolute(m.Destination)}
		for _, attached := range attachedTo(found) {
			own.Beside = append(own.Beside, fingerprint(attached))
		}
		// A record of the same path belongs to a container that somebody else removed.
		all = append(slices.DeleteFunc(all, func(v ownVolume) bool { return v.Target == own.Target }), own)
	}
	return all
}

// absolute is the path at which a container sees a VOLUME, which may be written as "data/".
func absolute(name string) string { return path.Join("/", name) }

// fingerprint identifies an attached volume together with its target.
func fingerprint(m mount.Mount) string {
	sum := sha256.Sum256([]byte(m.Source + "\x00" + m.Target))
	return hex.EncodeToString(sum[:8])
}

// mountPlan combines attached volumes, own volumes and the image's VOLUME paths for a new
// container.
type mountPlan struct {
	attached []mount.Mount
	from     source
	resolve  func(path string) string // follows symbolic links
}

// covers says whether a mount is at or above a path.
func (p mountPlan) covers(m mount.Mount, name string) bool {
	return strings.HasPrefix(p.resolve(name)+"/", p.resolve(m.Target)+"/")
}

// mounts are the attached volumes, and the own volumes that they do not cover. The engine mounts
// outer ones first.
func (p mountPlan) mounts() []mount.Mount {
	all := slices.Clone(p.attached)
	for _, own := range p.from.kept.Volumes {
		covers := func(m mount.Mount) bool {
			return p.covers(m, own.Target) && !slices.Contains(own.Beside, fingerprint(m))
		}
		if !slices.ContainsFunc(p.attached, covers) {
			all = append(all, own.mount())
		}
	}
	return all
}

// unwanted are the VOLUME paths that must be dropped from the image, because the engine would mount
// a new anonymous volume there, on top of the user's data.
func (p mountPlan) unwanted() (names []string) {
	mounts := p.mounts()
	for _, name := range p.from.declared {
		// The engine skips a VOLUME only for a mount with literally the same path.
		skipped := slices.ContainsFunc(mounts, func(m mount.Mount) bool { return m.Target == path.Clean(name) })
		owned := slices.ContainsFunc(p.from.kept.Volumes, func(v ownVolume) bool { return v.Target == absolute(name) })
		covered := slices.ContainsFunc(p.attached, func(m mount.Mount) bool { return p.covers(m, absolute(name)) })
		if !skipped && (owned || covered) {
			names = append(names, name)
		}
	}
	return names
}

// beneath returns the mount that the container would see at the target of an attached volume
// without that volume, and the relative path in it. The mount is zero for the root.
func (p mountPlan) beneath(target string) (outer mount.Mount, inside string) {
	p.attached = slices.DeleteFunc(slices.Clone(p.attached), func(m mount.Mount) bool { return m.Target == target })
	for _, m := range p.mounts() {
		if p.covers(m, target) && (outer.Target == "" || p.covers(outer, m.Target)) {
			outer, inside = m, "."+strings.TrimPrefix(p.resolve(target), p.resolve(m.Target))
		}
	}
	return outer, inside
}

// mount forbids the copy from the image, which would refill a directory that the user emptied.
func (v ownVolume) mount() mount.Mount {
	return mount.Mount{Type: mount.TypeVolume, Source: v.Name, Target: v.Target, VolumeOptions: &mount.VolumeOptions{NoCopy: true}}
}

// binds are the instance's attached volumes and its host mounts, which cover own volumes in the
// same way. The engine does not create a missing directory.
func binds(instance driver.Instance) (all []mount.Mount) {
	for _, v := range instance.Volumes {
		all = append(all, mount.Mount{
			Type:        mount.TypeBind,
			Source:      subpath.Source(instance.ID, v),
			Target:      v.Target,
			ReadOnly:    v.ReadOnly,
			BindOptions: &mount.BindOptions{Propagation: mount.PropagationRPrivate},
		})
	}
	return append(all, hostBinds(instance)...)
}

// attachedTo returns the binds of a container.
func attachedTo(found container.InspectResponse) []mount.Mount {
	return slices.DeleteFunc(slices.Clone(found.HostConfig.Mounts), func(m mount.Mount) bool { return m.Type != mount.TypeBind || isConfiguration(m) || isHookMount(m) })
}

// sameVolumes says whether a container has its instance's volumes.
func sameVolumes(found container.InspectResponse, instance driver.Instance) bool {
	has, wanted := attachedTo(found), binds(instance)
	return len(has) == len(wanted) && !slices.ContainsFunc(wanted, func(w mount.Mount) bool {
		return !slices.ContainsFunc(has, func(m mount.Mount) bool {
			return m.Source == w.Source && m.Target == w.Target && m.ReadOnly == w.ReadOnly
		})
	})
}

// removeVolumes removes the own volumes of a deleted instance, except those that an operator has
// mounted in another container.
func (d *Driver) removeVolumes(ctx context.Context, volumes []ownVolume) error {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	for _, v := range volumes {
		err := d.engine().VolumeRemove(ctx, v.Name, false)
		if cerrdefs.IsConflict(err) {
			d.log.Warn("a volume of a deleted container is still in use and stays", "volume", v.Name, "error", err)
		} else if err != nil && !cerrdefs.IsNotFound(err) {
			return classify("remove the container's volume at "+v.Target, err)
		}
	}
	return nil
}
