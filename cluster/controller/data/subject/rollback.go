package subject

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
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
// to another node, and failed restores of the target are superseded. A volume that is read-only,
// only in the copy or only in the target is skipped, with a warning. After an error the transaction
// must be aborted.
func Rollback(tx store.Tx, t Target, c Copy, options RollbackOptions) (cluster.Restore, error) {
	if err := c.check(); err != nil {
		return cluster.Restore{}, err
	}
	r, err := t.match(c)
	if err != nil {
		return r, err
	}
	r.Warnings = slices.Concat(r.Warnings, t.mixedInstants(tx, c), t.rotatedSecrets(tx, c), Omissions(cluster.Subject(t)))
	return t.replace(tx, c, r, options)
}

// CheckReachable refuses a target that an instance on a missing node is using. The instance itself
// becomes missing only after a grace period, and the rollback would take effect when it returns.
func (t Target) CheckReachable(r store.Reader) error {
	var user cluster.Instance
	if t.Instance != nil {
		user = *t.Instance
	} else {
		user, _ = state.PeekInstance(r, t.Volumes[0].Instance)
	}
	if user.Desired != cluster.WantActive || user.State != cluster.Active && user.State != cluster.Missing {
		return nil
	}
	if n, _ := state.Nodes.Get(r, user.Node); n.State == cluster.NodeMissing {
		return errMayStillRun(user)
	}
	return nil
}

func errMayStillRun(i cluster.Instance) error {
	return state.Conflictf("instance %s may still run on a node that is not connected; wait for the node, or have an operator run `ciao evacuate --lost --restore`", i.Name)
}

// rotatedSecrets warns of the secrets of the data's writers that have changed since the copy.
func (t Target) rotatedSecrets(r store.Reader, c Copy) (warnings []string) {
	var names []string
	if t.Instance != nil {
		names = slices.Clone(t.Instance.Spec.Secrets)
	} else {
		for _, id := range writersOf(t.Volumes[0]) {
			writer, _ := state.PeekInstance(r, id)
			names = append(names, writer.Spec.Secrets...)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		for secret := range state.Secrets.By(r, state.ByName, c.Tenant+"/"+name) {
			if secret.Version > 1 && secret.Changed.After(c.Taken) && len(warnings) < cluster.MaxProblems {
				warnings = append(warnings, fmt.Sprintf("secret %s has changed since %s, so the restored data may still expect its old value", name, c.Title))
			}
		}
	}
	return warnings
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
	r := cluster.Restore{Lineages: map[string]string{}}
	for _, id := range ids {
		if failed, err := state.Restores.Get(tx, id); err == nil && failed.State == cluster.CopyFailed && failed.Source == old.Source {
			failed = Remaining(tx, failed)
			maps.Copy(r.Lineages, failed.Lineages)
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
