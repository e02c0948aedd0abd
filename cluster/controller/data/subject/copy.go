package subject

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Copy is a snapshot, a backup or a deletion, as the source of a restore. The transaction that
// restores it must have read its row with Get or Find.
type Copy struct {
	Source  cluster.RestoreSource
	Tenant  string
	Title   string // in messages: snapshot before-upgrade
	Node    string // that has its local parts
	Subject cluster.Subject
	Parts   []cluster.Part
	Taken   time.Time

	state      cluster.CopyState
	arriving   string   // of a snapshot
	repository string   // of a backup
	run        uint64   // of a backup
	returned   bool     // it is the data with which a lost node has returned
	damaged    bool     // it is in a damaged repository
	warnings   []string // why it was chosen over newer copies
}

// FromSnapshot returns a snapshot as a Copy.
func FromSnapshot(s cluster.Snapshot) Copy {
	return Copy{
		Source: cluster.RestoreSource{Snapshot: s.ID}, Tenant: s.Tenant, Title: "snapshot " + s.Name, Node: s.Node,
		Subject: s.Subject, Parts: s.Parts, Taken: s.Taken, state: s.State, arriving: s.Arriving,
	}
}

// FromBackup returns a backup as a Copy.
func FromBackup(b cluster.Backup) Copy {
	return Copy{
		Source: cluster.RestoreSource{Backup: b.ID}, Tenant: b.Tenant, Title: "backup " + b.Name,
		Subject: b.Subject, Parts: b.Parts, Taken: b.Taken, state: b.State, repository: b.Repository, run: b.Run,
	}
}

// FromDeletion returns a deletion as a Copy.
func FromDeletion(d cluster.Deletion) Copy {
	c := Copy{
		Source: cluster.RestoreSource{Deletion: d.ID}, Tenant: d.Tenant, Title: "deleted " + Title(d.Subject), Node: d.Node,
		Subject: d.Subject, Parts: d.Parts, Taken: d.Deleted, state: cluster.CopyReady, returned: d.Superseded,
	}
	if d.Purging {
		c.state = cluster.CopyDeleting
	}
	return c
}

// Get returns the source of a restore.
func Get(r store.Reader, source cluster.RestoreSource) (Copy, error) {
	switch {
	case source.Snapshot != "":
		s, err := state.Snapshots.Find(r, state.Operator, source.Snapshot)
		return FromSnapshot(s), err
	case source.Backup != "":
		b, err := state.Backups.Find(r, state.Operator, source.Backup)
		return FromBackup(b), err
	}
	d, err := state.Deletions.Find(r, state.Operator, source.Deletion)
	return FromDeletion(d), err
}

// Find returns the tenant's snapshot or backup with a name or id. The prefixes "snapshot/" and
// "backup/" choose between two of the same name.
func Find(r store.Reader, tenant, ref string) (Copy, error) {
	if tenant == state.Operator {
		return Copy{}, fmt.Errorf("%w: snapshots and backups belong to a tenant; act as one", cluster.ErrInvalid)
	}
	s, noSnapshot := state.Snapshots.Find(r, tenant, strings.TrimPrefix(ref, "snapshot/"))
	b, noBackup := state.Backups.Find(r, tenant, strings.TrimPrefix(ref, "backup/"))
	switch {
	case noSnapshot == nil && noBackup == nil:
		return Copy{}, state.Conflictf("a snapshot and a backup are named %s; write snapshot/%[1]s or backup/%[1]s", ref)
	case noSnapshot == nil:
		return FromSnapshot(s), nil
	case noBackup == nil:
		return FromBackup(b), nil
	}
	if b, err := state.DeletedBackups.Find(r, tenant, strings.TrimPrefix(ref, "backup/")); err == nil && b.State == cluster.CopyDeleted {
		return Copy{}, fmt.Errorf("%w: backup %s was deleted or has expired; `ciao undelete backup %[2]s` brings it back", cluster.ErrNotFound, b.Name)
	}
	return Copy{}, cluster.About("snapshot", ref, fmt.Errorf("snapshot or backup %q: %w", ref, cluster.ErrNotFound))
}

// CheckUnused returns ErrConflict while a tenant's snapshot, backup or deletion is being restored.
// Call it in the transaction that begins to delete the copy.
func CheckUnused(r store.Reader, tenant, id string) error {
	_, _ = state.Usages.Get(r, tenant) // every new restore writes this row
	for restore := range state.Restores.By(r, state.BySource, id) {
		if restore.State == cluster.CopyFailed {
			return state.Conflictf("its restore to %s has failed; first run `ciao rollback %[1]s --retry`, or delete %[1]s", restore.Target)
		}
		return state.Conflictf("it is being restored to %s; wait until that has finished", restore.Target)
	}
	return nil
}

// CheckBackup refuses a backup whose parts could not be restored.
func CheckBackup(b cluster.Backup) error { return FromBackup(b).check() }

// check refuses a copy that cannot be restored.
func (c Copy) check() error {
	if c.state != cluster.CopyReady {
		return state.Conflictf("%s is %s; only a ready one can be restored", c.Title, c.state)
	}
	if err := state.CopyActivities(c.Title, c.arriving).Refuse(state.OpRestore); err != nil {
		return err
	}
	var problems cluster.Problems
	problems.AddIf(len(c.Parts) > 2*cluster.MaxMountsPerInstance, "parts", "must be at most %d", 2*cluster.MaxMountsPerInstance)
	problems.AddIf(len(c.Subject.Volumes) > cluster.MaxMountsPerInstance, "volumes", "must be at most %d", cluster.MaxMountsPerInstance)
	seen := map[[2]string]bool{}
	for k, part := range c.Parts {
		key := [2]string{string(part.Role), part.Target}
		if part.Role == cluster.PartVolume {
			key[1] = part.Volume
		}
		problems.AddIf(seen[key] || !validPart(part), fmt.Sprintf("parts[%d]", k), "is malformed or repeated")
		seen[key] = true
	}
	return cluster.Wrap(problems.Err(), "%s", c.Title)
}

func validPart(p cluster.Part) bool {
	const maxText = 4096
	var problems cluster.Problems
	p.Storage.Check("", &problems)
	switch {
	case len(problems) > 0, len(p.ID)+len(p.Name)+len(p.Target) > maxText:
		return false
	case p.SizeMiB < 0, p.SizeMiB > cluster.MaxVolumeMiB, p.Bytes < 0, p.UniqueBytes < 0, p.DataBytes() > cluster.MaxVolumeMiB<<20:
		return false
	}
	switch p.Role {
	case cluster.PartVolume:
		return p.Volume != "" && (p.Content == cluster.ContentDisk || p.Content == cluster.ContentFiles)
	case cluster.PartRootDisk:
		return p.Content == cluster.ContentDisk && p.Target == ""
	case cluster.PartVariables:
		const maxVariables = 64 << 20 // the largest flash of a firmware
		return p.Content == cluster.ContentDisk && p.Target == "" && p.Bytes <= maxVariables && p.SizeMiB<<20 <= maxVariables
	case cluster.PartImageVolume:
		return p.Content == cluster.ContentFiles && path.IsAbs(p.Target) && path.Clean(p.Target) == p.Target
	}
	return false
}

// leastMiB returns the smallest volume or disk size that can hold a part. A directory may be larger
// than its volume, so for a backup the actual size counts: the quota must cover all data that
// enters the cluster. Without UniqueBytes, hard links may inflate that size. In that case, a backup
// made by this cluster uses its declared size, as a snapshot does.
func (c Copy) leastMiB(p cluster.Part) int64 {
	if c.Source.Backup != "" && (c.run == 0 || p.UniqueBytes > 0) || p.Content == cluster.ContentDisk {
		return max(1, p.SizeMiB, mebibytes(p.DataBytes()))
	}
	return max(1, p.SizeMiB)
}

// leastMiBIn is leastMiB for a given volume. Only in Ceph is the size of a file system a hard
// limit, which the files of a local one may not have kept.
func (c Copy) leastMiBIn(v cluster.Volume, p cluster.Part) int64 {
	if v.Shared() && p.Content == cluster.ContentFiles && p.Storage != cluster.StorageCeph {
		return max(c.leastMiB(p), min(state.RoomForFiles(p.DataBytes()), cluster.MaxVolumeMiB))
	}
	return c.leastMiB(p)
}

// partOf returns the part that holds a volume of the subject.
func (c Copy) partOf(volume string) (cluster.Part, bool) {
	at := slices.IndexFunc(c.Parts, func(p cluster.Part) bool { return p.Role == cluster.PartVolume && p.Volume == volume })
	if at < 0 {
		return cluster.Part{}, false
	}
	return c.Parts[at], true
}

// ownParts returns the parts that are an instance's own data. It refuses parts that do not fit the
// workload's kind.
func (c Copy) ownParts(spec cluster.WorkloadSpec) (own []cluster.Part, err error) {
	old := c.Subject.Instance
	uefi := spec.Firmware == cluster.UEFI || spec.Kind == cluster.KindVM && old != nil && old.Architecture == cluster.ARM64
	for _, p := range c.Parts {
		switch {
		case p.Role == cluster.PartVolume, p.Role == cluster.PartVariables && !uefi:
		case p.Role == cluster.PartImageVolume && spec.Kind != cluster.KindContainer,
			p.Role == cluster.PartRootDisk && (spec.Kind != cluster.KindVM || spec.BootsFromVolume()):
			return nil, fmt.Errorf("%w: %s has the part %s, which this %s cannot have; restore it with `ciao create volume --from --part`",
				cluster.ErrInvalid, c.Title, PartName(p), spec.Kind)
		default:
			p.Volume, p.Storage = "", ""
			own = append(own, p)
		}
	}
	return own, nil
}

// Title names a subject in messages, such as "instance db".
func Title(s cluster.Subject) string {
	noun, id, name := s.Identify()
	return noun + " " + cmp.Or(name, id)
}

// PartName names a part for users: by its volume's name, its path, or its role.
func PartName(p cluster.Part) string {
	if p.Role == cluster.PartVolume {
		return cmp.Or(p.Name, p.Target, p.Volume)
	}
	return cmp.Or(p.Target, string(p.Role))
}

// choosePart finds a part by its name, path, volume id or role. An empty ref is the only part.
func (c Copy) choosePart(ref string) (cluster.Part, error) {
	var names []string
	var found []cluster.Part
	for _, p := range c.Parts {
		if p.Role == cluster.PartVariables {
			continue
		}
		names = append(names, PartName(p))
		if ref == "" || slices.Contains([]string{PartName(p), p.Target, p.Volume}, ref) {
			found = append(found, p)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) == 0 && ref != "":
		return cluster.Part{}, fmt.Errorf("%w: %s has no part %.64q; choose one of: %s", cluster.ErrInvalid, c.Title, ref, strings.Join(names, ", "))
	}
	return cluster.Part{}, fmt.Errorf("%w: %s has %d parts; choose one with --part: %s", cluster.ErrInvalid, c.Title, len(names), strings.Join(names, ", "))
}

// local reports whether only the copy's node can read a part. The part of a restore names the
// storage of its target, which for a file system may differ from the copy's.
func (c Copy) local(p cluster.Part) bool {
	if at := slices.IndexFunc(c.Parts, func(own cluster.Part) bool { return own.ID == p.ID }); at >= 0 && p.ID != "" {
		p = c.Parts[at]
	}
	return c.Source.Backup == "" && p.Storage != cluster.StorageCeph
}

// checkBeside refuses volumes that tie their instance to a node other than the copy's.
func (c Copy) checkBeside(volumes []cluster.Volume) error {
	remedy := "use a backup, create a new instance with --from, or ask an operator to run `ciao move --volume`"
	if c.Source.Deletion != "" {
		remedy = "first undelete that volume with --replace, or undelete the instance with --as"
	}
	for _, v := range volumes {
		if v.Stays() && !v.Ephemeral && v.Node != c.Node {
			return state.Conflictf("volume %s is on another node than %s; %s", state.VolumeName(v), c.Title, remedy)
		}
	}
	return nil
}

// begin stores a restore of the copy, with an event.
func (c Copy) begin(tx store.Tx, r cluster.Restore, target string) (cluster.Restore, error) {
	r.Tenant, r.Source, r.From, r.Target = c.Tenant, c.Source, c.Title, target
	for _, warning := range append(slices.Clip(c.warnings), c.damage(tx)) {
		if warning != "" && !slices.Contains(r.Warnings, warning) { // a retry inherits warnings
			r.Warnings = append(slices.Clip(r.Warnings), warning)
		}
	}
	if slices.ContainsFunc(r.Parts, c.local) {
		r.Node = c.Node
		if state.NodeGone(tx, c.Node) {
			return r, state.Conflictf("%s is on a node that is lost", c.Title)
		}
	}
	event := cluster.Event{Severity: cluster.Info, Tenant: c.Tenant, Instance: r.Instance, Reason: "Restoring", Message: "Restoring " + target + " from " + c.Title + "."}
	r, err := beginRestore(tx, r)
	return r, errors.Join(err, state.PutEvent(tx, event))
}

// SnapshotName returns a free name for a tenant's snapshot, made of a stem and a time.
func SnapshotName(r store.Reader, tenant, stem string, at time.Time) string {
	const maxStem = 40
	first := stem[:min(len(stem), maxStem)] + at.Format("-20060102-150405")
	for name, n := first, 2; ; name, n = fmt.Sprintf("%s-%d", first, n), n+1 {
		if _, err := state.Snapshots.Find(r, tenant, name); err != nil {
			return name
		}
	}
}

// beginRestore stores a restore, and marks its targets, whose rows must exist. The caller sets
// Tenant, Source, Instance, Parts, After and, if the source is on a node, Node.
func beginRestore(tx store.Tx, r cluster.Restore) (cluster.Restore, error) {
	r.ID, r.State, r.Created = uuid.NewString(), cluster.CopyPending, time.Now().UTC()
	for _, part := range r.Parts {
		if part.Role != cluster.PartVolume {
			continue
		}
		v, err := state.Volumes.Get(tx, part.Volume)
		if err != nil {
			return r, err
		}
		if err := state.VolumeActivities(tx, v).Refuse(state.OpRestore); err != nil {
			return r, err
		}
		v.Restoring = r.ID
		if err := state.Volumes.Put(tx, v); err != nil {
			return r, err
		}
	}
	if r.Instance == "" {
		return r, state.Restores.Add(tx, r)
	}
	i, err := state.Instances.Get(tx, r.Instance)
	if err != nil {
		return r, err
	}
	if err := state.InstanceActivities(tx, i).Refuse(state.OpRestore); err != nil {
		return r, err
	}
	i.Restoring = r.ID
	return r, errors.Join(state.Instances.Put(tx, i), state.Restores.Add(tx, r))
}
