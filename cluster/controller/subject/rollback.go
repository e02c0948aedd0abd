package subject

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Target is the current state of a rollback's target: an instance with its volumes, or one volume.
type Target cluster.Subject

// InstanceTarget returns an instance as a Target.
func InstanceTarget(r store.Reader, i cluster.Instance) Target {
	return Target{Instance: &i, Volumes: volumesOf(r, i.ID)}
}

// VolumeTarget returns a volume as a Target.
func VolumeTarget(v cluster.Volume) Target { return Target{Volumes: []cluster.Volume{v}} }

func (t Target) title() string { return Title(cluster.Subject(t)) }

// RollbackOptions are the options of [Rollback].
type RollbackOptions struct {
	Discard bool // keep no snapshot of the data that is replaced

	repeats bool // a retry: the first attempt took that snapshot
}

// Rollback starts replacing a target's data with a copy of the target, or of a predecessor with its
// name. It stops all instances that use the data; the restore starts them again. Lost volumes move
// to another node, and failed restores of the target are superseded. A volume that is only in the
// copy or only in the target is skipped, with a warning. After an error the transaction must be
// aborted.
func Rollback(tx store.Tx, t Target, c Copy, options RollbackOptions) (cluster.Restore, error) {
	if err := c.check(); err != nil {
		return cluster.Restore{}, err
	}
	r, err := t.match(c)
	if err != nil {
		return r, err
	}
	return t.replace(tx, c, r, options)
}

// Retry repeats the failed restore that a target waits for, together with the target's other failed
// restores from the same copy: the recovery of a lost node begins one for each piece of data.
func Retry(tx store.Tx, t Target, options RollbackOptions) (cluster.Restore, error) {
	var ids []string
	if t.Instance != nil {
		ids = []string{t.Instance.Restoring}
	}
	for _, v := range t.Volumes {
		if !slices.Contains(ids, v.Restoring) {
			ids = append(ids, v.Restoring)
		}
	}
	old, err := state.Restores.Get(tx, cmp.Or(ids...))
	if err != nil || old.State != cluster.CopyFailed {
		return old, state.Conflictf("%s does not wait for a failed restore; name a snapshot or backup to roll it back to", t.title())
	}
	c, err := Get(tx, old.Source)
	if err != nil {
		return old, err
	}
	if err := c.check(); err != nil {
		return old, err
	}
	var r cluster.Restore
	for _, id := range ids {
		if failed, err := state.Restores.Get(tx, id); err == nil && failed.State == cluster.CopyFailed && failed.Source == old.Source {
			failed = Remaining(tx, failed)
			r.Instance, r.Parts = cmp.Or(r.Instance, failed.Instance), append(r.Parts, failed.Parts...)
			for _, warning := range failed.Warnings {
				if !slices.Contains(r.Warnings, warning) {
					r.Warnings = append(r.Warnings, warning)
				}
			}
		}
	}
	options.repeats = true
	return t.replace(tx, c, r, options)
}

// Remaining returns a restore without the targets that have been deleted, or no longer wait for it.
func Remaining(r store.Reader, restore cluster.Restore) cluster.Restore {
	if i, err := state.Instances.Get(r, restore.Instance); err != nil || i.Desired == cluster.WantDeleted || i.Restoring != restore.ID {
		restore.Instance = ""
	}
	restore.Parts = slices.DeleteFunc(slices.Clone(restore.Parts), func(p cluster.Part) bool {
		if isOwn(p) {
			return restore.Instance == ""
		}
		v, err := state.Volumes.Get(r, p.Volume)
		return err != nil || v.State == cluster.VolumeDeleting || v.Restoring != restore.ID
	})
	return restore
}

// awayFrom reports whether a target of a restore is on another node than its part of the copy.
func (t Target) awayFrom(c Copy, r cluster.Restore) bool {
	return slices.ContainsFunc(r.Parts, func(part cluster.Part) bool {
		var node string
		if isOwn(part) {
			node = t.Instance.Node
		}
		for _, v := range t.Volumes {
			if v.ID == part.Volume && v.State != cluster.VolumeLost {
				node = v.Node
			}
		}
		return c.local(part) && node != "" && node != c.Node
	})
}

func sameVolume(a, b cluster.Volume) bool { return a.ID == b.ID || a.Name != "" && a.Name == b.Name }

// isOf reports whether a copy is of the target, or of a predecessor with its name.
func (t Target) isOf(c Copy) bool {
	if old := c.Subject.Instance; t.Instance != nil {
		return old != nil && (old.ID == t.Instance.ID || old.Name == t.Instance.Name)
	}
	return slices.ContainsFunc(c.Subject.Volumes, func(old cluster.Volume) bool { return sameVolume(old, t.Volumes[0]) })
}

// predecessor returns the volume of a copy that corresponds to one of the target: the same one, one
// with its name, or an unnamed one that an earlier instance had in its place.
func (t Target) predecessor(c Copy, v cluster.Volume) (cluster.Volume, bool) {
	for _, alike := range []func(cluster.Volume) bool{
		func(old cluster.Volume) bool { return old.ID == v.ID },
		func(old cluster.Volume) bool { return sameVolume(old, v) },
		func(old cluster.Volume) bool {
			if t.Instance == nil || t.Instance.ID == c.Subject.Instance.ID || old.Name != "" || v.Name != "" {
				return false
			}
			then, now := placeIn(old, c.Subject.Instance), placeIn(v, t.Instance)
			kept := slices.ContainsFunc(t.Volumes, func(other cluster.Volume) bool { return other.ID == old.ID })
			return !kept && then.Target == now.Target && (now.Target != "" || then.Number == now.Number)
		},
	} {
		if at := slices.IndexFunc(c.Subject.Volumes, alike); at >= 0 {
			return c.Subject.Volumes[at], true
		}
	}
	return cluster.Volume{}, false
}

// match maps the parts of a copy to the target's volumes and own data. It is pure.
func (t Target) match(c Copy) (r cluster.Restore, err error) {
	if !t.isOf(c) {
		noun := "volume"
		if t.Instance != nil && c.Subject.Instance != nil {
			noun = "instance"
		}
		return r, fmt.Errorf("%w: %s is not a copy of %s; to use its data, run `ciao create %s --from`", cluster.ErrInvalid, c.Title, t.title(), noun)
	}
	used := map[string]bool{}
	for _, v := range t.Volumes {
		old, _ := t.predecessor(c, v)
		part, copied := c.partOf(old.ID)
		switch {
		case (!copied || used[old.ID]) && v.State == cluster.VolumeLost && !v.Ephemeral && !v.NoBackup:
			return r, state.Conflictf("volume %s is lost, and %s does not hold it; restore or detach that volume first", state.VolumeName(v), c.Title)
		case !copied || used[old.ID]:
			if v.Made && !v.Ephemeral && v.State != cluster.VolumeLost {
				r.Warnings = append(r.Warnings, fmt.Sprintf("volume %s is not restored, because %s does not hold it", state.VolumeName(v), c.Title))
			}
			continue
		case v.Content != "" && v.Content != part.Content, !v.Storage.Keeps(part.Content):
			return r, fmt.Errorf("%w: volume %s cannot hold the %s in %s", cluster.ErrInvalid, state.VolumeName(v), part.Content, c.Title)
		case c.Source.Backup == "" && v.Content == "" && v.Storage == "":
			v.Storage = part.Storage
		case c.Source.Backup == "" && v.Shared() == c.local(part):
			return r, fmt.Errorf("%w: volume %s and %s are in different storages; use `ciao create volume --from`", cluster.ErrInvalid, state.VolumeName(v), c.Title)
		}
		if least := c.leastMiB(part); least > v.SizeMiB {
			r.Warnings = append(r.Warnings, fmt.Sprintf("volume %s grows from %d to %d MiB, the full size of its data in %s", state.VolumeName(v), v.SizeMiB, least, c.Title))
		}
		v.SizeMiB, used[old.ID] = max(v.SizeMiB, c.leastMiB(part)), true
		r.Parts = append(r.Parts, into(part, v))
	}
	if t.Instance != nil {
		err = t.matchOwn(c, &r, used)
	}
	if err == nil && len(r.Parts) == 0 {
		err = state.Conflictf("%s holds none of the data of %s", c.Title, t.title())
	}
	return r, err
}

func (t Target) matchOwn(c Copy, r *cluster.Restore, used map[string]bool) error {
	i := *t.Instance
	own, err := c.ownParts(i.Spec)
	for _, part := range own {
		covering := slices.IndexFunc(t.Volumes, func(v cluster.Volume) bool { return part.Target != "" && placeIn(v, &i).Target == part.Target })
		switch {
		case covering >= 0:
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s is not restored, because volume %s covers it now", part.Target, state.VolumeName(t.Volumes[covering])))
			continue
		case part.Role == cluster.PartRootDisk && c.leastMiB(part) > RootDiskMiB(i):
			return state.Conflictf("the root disk in %s has %d MiB; first run `ciao update instance %s --disk-mib %[2]d`", c.Title, c.leastMiB(part), i.Name)
		case part.Role == cluster.PartRootDisk:
			part.SizeMiB = RootDiskMiB(i)
		}
		r.Instance, r.Parts = i.ID, append(r.Parts, part)
	}
	for _, part := range c.Parts {
		if !isOwn(part) && !used[part.Volume] {
			r.Warnings = append(r.Warnings, fmt.Sprintf("volume %s is not restored, because the instance no longer has it", PartName(part)))
		}
	}
	return err
}
