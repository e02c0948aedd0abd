package worker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
)

// A backup is one restic snapshot for each part, and then one for its manifest. The root of a
// snapshot holds files/, disk.raw or manifest.json. Tags have the form KEY=VALUE.
const (
	diskName     = "disk.raw"
	manifestName = "manifest.json"
	maxManifest  = 4 << 20

	backupTag    = "backup" // its id
	ownerTag     = "owner"  // a prefix of the cluster.Repository's id
	partTag      = "part"   // a cluster.PartRole, or manifestPart
	manifestPart = "manifest"
)

func (j job) repository(settings task.Repository) (*restic.Repository, error) {
	if j.Restic == nil {
		return nil, fmt.Errorf("%w: this node does not make backups", cluster.ErrInvalid)
	}
	return j.Restic.Open(j.tenant, settings)
}

func (j job) backup(ctx context.Context, request task.Backup) (_ task.Result, err error) {
	repository, err := j.repository(request.Repository)
	if err != nil {
		return task.Result{}, err
	}
	if !cluster.ValidID(request.Manifest.ID) {
		return task.Result{}, fmt.Errorf("%w: the backup has no valid id", cluster.ErrInvalid)
	}
	if err := repository.Writable(ctx); err != nil { // fail before any instance is paused
		return task.Result{}, err
	}
	staged, err := j.stageBackup(ctx, request.Manifest.ID, request.Capture)
	if err != nil {
		return task.Result{}, err
	}
	defer func() { staged.close(ctx, diskIsFull(err)) }()
	u := upload{job: j, to: repository, request: request}
	to := destination{id: request.Manifest.ID, directory: staged.directory, live: func(ctx context.Context, parts []copied) error {
		return u.saveParts(ctx, parts, true)
	}}
	copies, result, err := j.capture(ctx, request.Capture, to)
	if err == nil {
		err = u.saveParts(ctx, copies, false)
	}
	if err != nil {
		return task.Result{}, err
	}
	result.Parts, result.Warnings = u.parts, append(result.Warnings, u.warnings...)
	saved, err := u.saveManifest(ctx, result)
	if err != nil {
		return task.Result{}, err
	}
	result.Manifest, result.Stored = saved.ID, u.stored+saved.Stored
	return result, nil
}

// upload is the state of a backup's upload.
type upload struct {
	job
	to      *restic.Repository
	request task.Backup

	parts    []cluster.Part
	stored   int64
	warnings []string
}

func (u *upload) saveParts(ctx context.Context, copies []copied, live bool) error {
	var done, rest int64
	for _, c := range copies {
		rest += c.Bytes
	}
	for _, c := range copies {
		rest -= c.Bytes
		what := describePart(c.Part)
		progress := func(bytes, total int64) {
			u.report(cluster.CopyProgress{Step: "uploading " + what, Done: done + bytes, Total: done + total + rest})
		}
		progress(0, c.Bytes)
		saved, err := u.savePart(ctx, &c, live, progress)
		if err != nil {
			return fmt.Errorf("back up %s: %w", what, err)
		}
		c.ID, c.Bytes = saved.ID, saved.Bytes
		u.parts, u.stored, done = append(u.parts, c.Part), u.stored+saved.Stored, done+saved.Bytes
		for _, warning := range saved.Warnings {
			u.warnings = append(u.warnings, what+": "+warning)
		}
	}
	return nil
}

func (u *upload) savePart(ctx context.Context, c *copied, live bool, progress restic.Progress) (saved restic.Saved, err error) {
	tags, folder := u.tags(string(c.Role)), ""
	if instance := u.request.Manifest.Subject.Instance; instance != nil {
		name := cmp.Or(instance.Name, instance.ID)
		tags, folder = append(tags, tag("instance", name)), path.Join("/instances", path.Clean("/"+name), path.Clean("/"+c.Target))
	}
	if c.Role == cluster.PartVolume {
		name := cmp.Or(c.Name, c.Volume)
		tags, folder = append(tags, tag("volume", name)), path.Join("/volumes", path.Clean("/"+name))
	}
	if c.Content == cluster.ContentDisk {
		export := func(ctx context.Context, w io.Writer) error { return u.exportDisk(ctx, c.place, w) }
		return u.to.BackupStream(ctx, diskName, c.Bytes, tags, export, progress)
	}
	recorded := local.PlaceIn(cmp.Or(folder, "/instances"), cluster.ContentFiles).Directory
	save := func(directory string) (err error) {
		saved, err = u.to.BackupDirectory(ctx, restic.Directory{Source: directory, Path: recorded, Live: live}, tags, progress)
		// If the capture did not measure UniqueBytes, use restic's total, unless hard links have
		// inflated it.
		if err == nil && c.UniqueBytes == 0 && !hasHardLinks(directory) {
			c.UniqueBytes = saved.Bytes
		}
		return err
	}
	if isInCeph(c.Part) {
		err = u.readClone(ctx, c.place.RBD.Image, save)
	} else {
		err = save(c.place.Directory)
	}
	return saved, err
}

func (u *upload) saveManifest(ctx context.Context, result task.Result) (restic.Saved, error) {
	manifest := u.request.Manifest
	manifest.Version, manifest.Parts, manifest.Taken, manifest.Snapshot = task.ManifestVersion, result.Parts, result.Taken.UTC(), ""
	data, err := json.MarshalIndent(manifest, "", "  ")
	if err != nil {
		return restic.Saved{}, err
	}
	if data = append(data, '\n'); len(data) > maxManifest {
		return restic.Saved{}, fmt.Errorf("%w: the description of the instance has more than %d MiB; back up its volumes instead", cluster.ErrTooLarge, maxManifest>>20)
	}
	saved, err := u.to.BackupStream(ctx, manifestName, int64(len(data)), append(u.tags(manifestPart), tag("name", manifest.Name)),
		func(_ context.Context, w io.Writer) error {
			_, err := w.Write(data)
			return err
		}, nil)
	return saved, cluster.Wrap(err, "write the backup's manifest")
}

func (u *upload) tags(part string) []string {
	return []string{tag(backupTag, u.request.Manifest.ID), tag(ownerTag, ownerOfBackups(u.request.Repository)), tag(partTag, part)}
}

func tag(key, value string) string { return key + "=" + strings.ReplaceAll(value, ",", "_") }

func ownerOfBackups(r task.Repository) string { return r.ID[:min(len(r.ID), 8)] }

func describePart(part cluster.Part) string {
	switch part.Role {
	case cluster.PartVolume:
		return "volume " + cmp.Or(part.Name, part.Volume)
	case cluster.PartRootDisk:
		return "the root disk"
	case cluster.PartVariables:
		return "the UEFI variables"
	}
	return fmt.Sprintf("VOLUME %.100q", part.Target)
}

// fetchBackup restores a part of a backup into an empty directory, in the layout of a volume. The
// backup is untrusted input, so its size must equal part.Bytes, and the download aborts before it
// fills the disk.
func (j job) fetchBackup(ctx context.Context, from task.Repository, part cluster.Part, directory string) error {
	repository, err := j.repository(from)
	if err != nil {
		return err
	}
	place := local.PlaceIn(directory, part.Content)
	progress := func(done, _ int64) {
		j.report(cluster.CopyProgress{Step: "downloading", Done: done, Total: part.Bytes})
	}
	fetch := func(ctx context.Context) error {
		return repository.Restore(ctx, part.ID, restic.Target{Path: place.Directory, Bytes: part.Bytes, Warn: j.warn}, progress)
	}
	switch {
	case part.Bytes < 0:
		return fmt.Errorf("%w: a part has a negative size; use another backup", restic.ErrDamaged)
	case part.Content == cluster.ContentDisk && part.Role == cluster.PartVolume && (part.Bytes-1)>>20 >= part.SizeMiB:
		return fmt.Errorf("%w: its disk has %d bytes, more than the volume's %d MiB; use another backup", restic.ErrDamaged, part.Bytes, part.SizeMiB)
	case part.Content == cluster.ContentDisk:
		write := func(ctx context.Context, r io.Reader) error { return j.importDisk(ctx, r, part.Bytes, place.File) }
		fetch = func(ctx context.Context) error {
			return repository.Read(ctx, part.ID, diskName, part.Bytes, progress, write)
		}
	case !j.Restic.Sparse(ctx) && part.UniqueBytes > 0: // Bytes alone may be far too high
		if err := j.makeRoom(ctx, directory, part.DataBytes()); err != nil {
			return err
		}
	}
	err = disk.WhileRoom(ctx, directory, fetch)
	if errors.Is(err, restic.ErrDamaged) { // readers take no lock, so a prune may have moved the data meanwhile
		err = disk.WhileRoom(ctx, directory, fetch)
	}
	if err == nil {
		err = checkUniqueBytes(part, place.Directory)
	}
	return cluster.Wrap(err, "restore %s", describePart(part))
}
