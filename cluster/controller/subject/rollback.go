package subject

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Target is an existing instance with its volumes, or one volume, as a rollback finds it.
type Target cluster.Subject

// InstanceTarget returns an instance as a Target.
func InstanceTarget(r store.Reader, i cluster.Instance) Target {
	return Target{Instance: &i, Volumes: volumesOf(r, i.ID)}
}

// VolumeTarget returns a volume as a Target.
func VolumeTarget(v cluster.Volume) Target { return Target{Volumes: []cluster.Volume{v}} }

func (t Target) title() string {
	noun, id, name := cluster.Subject(t).Identify()
	return noun + " " + cmp.Or(name, id)
}

// RollbackOptions are the options of [Rollback].
type RollbackOptions struct {
	Discard bool // keep no snapshot of the data that is replaced

	repeats bool // its first attempt has kept that data
}

// Rollback begins to replace the data of a target with that of a copy of it, or of a predecessor
// with its name. It stops all instances that have the data; the restore starts them again. Lost
// volumes go to another node, and failed restores of the target are given up. A volume that only
// one of copy and target has stays as it is, with a warning. After an error the transaction must
// fail.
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

// Retry repeats the failed restore that a target waits for.
func Retry(tx store.Tx, t Target, options RollbackOptions) (cluster.Restore, error) {
	var id string
	if t.Instance != nil {
		id = t.Instance.Restoring
	}
	for _, v := range t.Volumes {
		id = cmp.Or(id, v.Restoring)
	}
	old, err := state.Restores.Get(tx, id)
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
	r := Remaining(tx, old)
	options.repeats = true
	return t.replace(tx, c, cluster.Restore{Instance: r.Instance, Parts: r.Parts, Warnings: r.Warnings}, options)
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

// LatestRef is what users write for the result of [Latest].
const LatestRef = "latest"

// Latest returns the tenant's newest copy that a target can be rolled back to: a snapshot or a
// backup, or with backupsOnly a backup. It skips the snapshots that rollbacks have made.
func Latest(r store.Reader, tenant string, t Target, backupsOnly bool) (Copy, error) {
	var latest Copy
	consider := func(c Copy) {
		if c.state == cluster.CopyReady && c.Taken.After(latest.Taken) && t.isOf(c) {
			if _, err := t.match(c); err == nil {
				latest = c
			}
		}
	}
	for b := range state.Backups.By(r, state.ByTenant, tenant) {
		consider(FromBackup(b))
	}
	for s := range state.Snapshots.By(r, state.ByTenant, tenant) {
		if !backupsOnly && s.Restore == "" {
			consider(FromSnapshot(s))
		}
	}
	if latest.Tenant == "" {
		return latest, fmt.Errorf("%w: %s has no snapshot or backup that is ready", cluster.ErrNotFound, t.title())
	}
	return Get(r, latest.Source) // protects it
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

// match directs the parts of a copy to a target. It is pure.
func (t Target) match(c Copy) (r cluster.Restore, err error) {
	if !t.isOf(c) {
		noun, _, _ := cluster.Subject(t).Identify()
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
		case part.Role == cluster.PartRootDisk && c.leastMiB(part) > rootDiskMiB(i):
			return state.Conflictf("the root disk in %s has %d MiB; first run `ciao update instance %s --disk-mib %[2]d`", c.Title, c.leastMiB(part), i.Name)
		case part.Role == cluster.PartRootDisk:
			part.SizeMiB = rootDiskMiB(i)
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

// replacement prepares existing rows for a restore.
type replacement struct {
	tx      store.Tx
	c       Copy
	restore cluster.Restore
	users   []string         // instances that have the data
	present []cluster.Volume // targets that have data to keep
	failed  []string         // restores that are given up
}

func (t Target) replace(tx store.Tx, c Copy, r cluster.Restore, options RollbackOptions) (cluster.Restore, error) {
	r.Intact = true
	p := &replacement{tx: tx, c: c, restore: r}
	if t.Instance != nil {
		p.users = []string{t.Instance.ID}
	}
	for _, part := range r.Parts {
		if !isOwn(part) {
			if err := p.prepareVolume(part); err != nil {
				return r, err
			}
		}
	}
	if err := cmp.Or(p.prepareInstance(), p.resetLost(t)); err != nil {
		return r, err
	}
	if t.Instance != nil && slices.ContainsFunc(r.Parts, c.local) {
		if err := c.checkBeside(volumesOf(tx, t.Instance.ID)); err != nil {
			return r, err
		}
	}
	slices.Sort(p.users)
	for _, id := range slices.Compact(p.users) {
		if err := p.stop(id); err != nil {
			return r, err
		}
	}
	if err := cmp.Or(p.checkFailedAreCovered(), p.checkFailedHaveKept(options)); err != nil {
		return r, err
	}
	live := describeReplaced(tx, cluster.Subject(t), p.present)
	if !options.Discard && !options.repeats && !live.empty() {
		p.restore.After = uuid.NewString()
	}
	r, err := c.begin(tx, p.restore, t.title())
	if err != nil || r.After == "" {
		return r, err
	}
	return r, keep(tx, r, live)
}

// supersede gives up the restore that a target waits for, which must have failed.
func (p *replacement) supersede(id *string, title string) error {
	if *id == "" {
		return nil
	}
	if old, err := state.Restores.Get(p.tx, *id); err == nil && old.State != cluster.CopyFailed {
		return state.Conflictf("%s is already being restored; wait until that has finished", title)
	}
	p.failed, *id, p.restore.Intact = append(p.failed, *id), "", false
	return nil
}

// checkFailedAreCovered keeps the targets of a failed restore together, so that a retry of the rest
// cannot mix two copies.
func (p *replacement) checkFailedAreCovered() error {
	for _, id := range p.failed {
		if old, err := state.Restores.Get(p.tx, id); err == nil {
			for _, part := range Remaining(p.tx, old).Parts {
				return state.Conflictf("%s also waits for the failed restore; retry that with --retry, or roll back the whole instance", PartName(part))
			}
		}
	}
	return nil
}

// checkFailedHaveKept refuses to replace data that a failed restore was to keep as a snapshot, and
// has not. Nothing copies its targets any more.
func (p *replacement) checkFailedHaveKept(options RollbackOptions) error {
	for _, id := range p.failed {
		old, _ := state.Restores.Get(p.tx, id)
		if s, _ := state.Snapshots.Get(p.tx, old.After); s.State == cluster.CopyFailed && !options.Discard {
			return state.Conflictf("the present data could not be kept as snapshot %s; add --discard to replace it anyway", s.Name)
		}
	}
	return nil
}

// checkPlace refuses a target on a node that cannot restore a part of the copy.
func (p *replacement) checkPlace(title, node string, part cluster.Part) error {
	if node == "" {
		return nil
	}
	if p.c.local(part) && node != p.c.Node {
		return state.Conflictf("%s and %s are on different nodes; use a backup, or create a new one with --from", title, p.c.Title)
	}
	return CheckNode(p.tx, node, state.RestoreFeature(p.c.Source))
}

func (p *replacement) prepareVolume(part cluster.Part) error {
	v, err := state.Volumes.Get(p.tx, part.Volume)
	if err != nil {
		return err
	}
	title, blank := "volume "+state.VolumeName(v), v.Restoring != ""
	if err := p.supersede(&v.Restoring, title); err != nil {
		return err
	}
	switch {
	case v.State == cluster.VolumeLost:
		v.State, v.Reason, v.Node, v.Made, p.restore.Intact = cluster.VolumeAvailable, "", "", true, false
		if v.Instance != "" {
			v.State = cluster.VolumeAttached
		}
	case v.State != cluster.VolumeAvailable && v.State != cluster.VolumeAttached:
		return state.Conflictf("%s is %s; only an available, attached or lost volume can be rolled back", title, v.State)
	case v.Made && !blank:
		p.present = append(p.present, v)
	}
	if err := cmp.Or(cluster.Wrap(state.CheckNotCopied(p.tx, v), "%s", title), p.checkPlace(title, v.Node, part)); err != nil {
		return err
	}
	if p.c.local(part) {
		v.Node = p.c.Node
	}
	v.Content, v.Storage, v.SizeMiB = part.Content, part.Storage, max(v.SizeMiB, part.SizeMiB)
	p.users = append(p.users, v.Users()...)
	return state.Volumes.Update(p.tx, v)
}

func (p *replacement) prepareInstance() error {
	if p.restore.Instance == "" {
		return nil
	}
	i, err := state.Instances.Get(p.tx, p.restore.Instance)
	if err != nil {
		return err
	}
	title := "instance " + i.Name
	if i.Desired == cluster.WantDeleted || i.Retired {
		return state.Conflictf("%s is being deleted", title)
	}
	p.users = append(p.users, i.ID)
	p.restore.Intact = p.restore.Intact && i.Bound
	own := p.restore.Parts[slices.IndexFunc(p.restore.Parts, isOwn)]
	return cmp.Or(p.supersede(&i.Restoring, title), p.checkPlace(title, i.Node, own), state.Instances.Put(p.tx, i))
}

// resetLost replaces the lost volumes that no copy holds by new ones, so that their instance can
// start on another node.
func (p *replacement) resetLost(t Target) error {
	for _, old := range t.Volumes {
		v, err := state.Volumes.Get(p.tx, old.ID)
		if err != nil || v.State != cluster.VolumeLost || t.Instance == nil || !v.Ephemeral && !v.NoBackup {
			continue
		}
		v.State, v.Reason, v.Node, v.Made, v.Revision, v.Source = cluster.VolumeAttached, "", "", false, 0, ""
		p.restore.Warnings = append(p.restore.Warnings, fmt.Sprintf("volume %s is lost and has no copy, so it is created anew", state.VolumeName(v)))
		if err := state.Volumes.Put(p.tx, v); err != nil {
			return err
		}
	}
	return nil
}

// stop stops an instance that may have received its start. One that has failed is started again.
// More instances may share a volume than a transaction can change; the restore loop stops the rest.
func (p *replacement) stop(id string) error {
	const mostOperations = store.MaxOperations * 3 / 4
	full := p.tx.Operations() >= mostOperations
	if !full {
		_, _ = state.Instances.Get(p.tx, id) // protects it
	}
	i, found := state.PeekInstance(p.tx, id)
	switch {
	case !found, i.Desired != cluster.WantActive, i.State == cluster.Exited, i.State == cluster.Pending:
		return nil
	case i.State == cluster.Missing:
		return state.Conflictf("instance %s may still run on a node that is not connected; wait for the node, or have an operator run `ciao evacuate --lost`", i.Name)
	case i.State == cluster.Failed && (i.Job != "" || state.Crowded(p.tx, i, i.Node)):
		return nil
	case i.Job != "":
		return state.Conflictf("instance %s is using the data; wait until it has finished, or stop it with `ciao stop job %s`", i.Name, state.JobName(p.tx, i.Job))
	case full && i.State != cluster.Scheduled:
		const warning = "too many instances share the data to start all failed ones again; start the others with `ciao start instance`"
		if i.State == cluster.Failed && !slices.Contains(p.restore.Warnings, warning) {
			p.restore.Warnings = append(p.restore.Warnings, warning)
		}
		return nil
	case i.State == cluster.Failed:
		if err := state.SerializeGroup(p.tx, i); err != nil { // it occupies its node again
			return err
		}
		state.Restart(&i, time.Now().UTC())
	default:
		i.Desired, p.restore.Resume = cluster.WantStopped, append(p.restore.Resume, i.ID)
	}
	return state.Instances.Put(p.tx, i)
}

// keep adds the snapshot that a restore waits for. Its parts are those to capture.
func keep(tx store.Tx, r cluster.Restore, live Live) error {
	s := cluster.Snapshot{
		ID:      r.After,
		Name:    SnapshotName(tx, r.Tenant, "before-rollback", r.Created),
		Tenant:  r.Tenant,
		State:   cluster.CopyPending,
		Subject: live.Subject,
		Node:    live.Node,
		Parts:   live.Capture.Volumes,
		SizeMiB: live.SizeMiB,
		Restore: r.ID,
		Created: r.Created,
	}
	err := state.Snapshots.Add(tx, s)
	if errors.Is(err, cluster.ErrOverQuota) {
		return fmt.Errorf("cannot keep the present data as a snapshot (--discard rolls back without one): %w", err)
	}
	return err
}

// Replaced describes the data that the snapshot of a rollback is to keep.
func Replaced(r store.Reader, s cluster.Snapshot) Live {
	volumes := slices.DeleteFunc(slices.Clone(s.Subject.Volumes), func(v cluster.Volume) bool {
		_, kept := FromSnapshot(s).partOf(v.ID)
		return !kept
	})
	return describeReplaced(r, s.Subject, volumes)
}

func describeReplaced(r store.Reader, of cluster.Subject, volumes []cluster.Volume) Live {
	return describe(r, of, volumes, of.Instance != nil && hasOwnData(*of.Instance) && of.Instance.Restoring == "")
}
