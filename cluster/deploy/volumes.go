package deploy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/volumename"
)

// volumeStep is what happens to an entry of the manifest's volumes.
type volumeStep struct {
	result   api.PutResult       // changed means taken over
	old      api.Volume          // that has its name now, if any
	settings api.ConfigureVolume // that an existing one gets
}

// volumeDeletion bounds the wait for a deleted volume to release its name.
const volumeDeletion = time.Minute

// planVolumes adds the missing volumes to the request, and refuses those of other projects.
func (d *deployment) planVolumes(ctx context.Context, c *client.Client, files *config.Files) error {
	choosesStorage := func(w config.Workload) bool {
		return slices.ContainsFunc(w.Spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Storage != "" })
	}
	if len(files.Volumes) == 0 && !slices.ContainsFunc(files.Workloads, choosesStorage) {
		return nil
	}
	all, err := c.Volumes(ctx)
	if err != nil {
		return err
	}
	existing := map[string]api.Volume{}
	for _, v := range all {
		existing[v.Name] = v
		if wanted := wantedStorage(files, v.Name); wanted != "" && wanted != v.Storage && v.State != cluster.VolumeDeleting {
			d.storageWarnings = append(d.storageWarnings, otherStorage(v, wanted))
		}
	}
	var problems config.Errors
	for n, wanted := range files.Volumes {
		old, exists := existing[wanted.Name]
		step := volumeStep{result: api.PutUnchanged, old: old}
		switch {
		case !exists || old.State == cluster.VolumeDeleting:
			step.result = api.PutCreated
			d.request.Volumes = append(d.request.Volumes, volumeRequest(files, n))
			d.volumeEntries = append(d.volumeEntries, n)
		case old.Project == "" || old.Project == files.Name:
			step.settings = settingsOf(wanted, old)
		case wanted.AnyProject: // its own project configures it
		case d.request.TakeOver:
			step.result, step.settings = api.PutChanged, settingsOf(wanted, old)
		case !problems.Full():
			problems = append(problems, files.InVolume(n, "name", conflict(
				"volume %s belongs to project %s; give this one another name, or use --take-over", wanted.Name, old.Project)))
		}
		d.volumes = append(d.volumes, step)
	}
	return Unchanged(problems)
}

// wantedStorage returns the storage that the files ask for a volume, either by its name or as the
// own volume of a service's instance.
func wantedStorage(files *config.Files, name string) cluster.Storage {
	if at := slices.IndexFunc(files.Volumes, func(v config.Volume) bool { return v.Name == name }); at >= 0 {
		return files.Volumes[at].Storage
	}
	for _, w := range files.Workloads {
		for _, entry := range w.Spec.Volumes {
			owns := func(s config.Service) bool {
				return s.Workload == w.Name && volumename.BelongsTo(name, s.Name, entry.Target)
			}
			if entry.Storage != "" && !entry.Ephemeral && slices.ContainsFunc(files.Services, owns) {
				return entry.Storage
			}
		}
	}
	return ""
}

// otherStorage is the warning about a volume that is not where the files want it. It is not a
// refusal, so that a project can be rolled back to files from before a conversion.
func otherStorage(v api.Volume, wanted cluster.Storage) string {
	const onlyNew = "because `storage` applies only to new volumes"
	switch {
	case v.Storage == "":
		return fmt.Sprintf("volume %s gets the cluster's default storage, %s; if that is not %s, run `ciao move --volume %[1]s --storage %[3]s`",
			v.Name, onlyNew, wanted)
	case v.Content == cluster.ContentDisk:
		return fmt.Sprintf("volume %s keeps storage %s, %s; the disk of a VM cannot be converted", v.Name, v.Storage, onlyNew)
	}
	return fmt.Sprintf("volume %s keeps storage %s, %s; to convert it with its data, run `ciao move --volume %[1]s --storage %[4]s`", v.Name, v.Storage, onlyNew, wanted)
}

func volumeRequest(files *config.Files, n int) api.CreateVolume {
	v := files.Volumes[n]
	return api.CreateVolume{
		Name:     v.Name,
		SizeMiB:  v.SizeMiB,
		Image:    v.Image,
		From:     v.From,
		Part:     v.Part,
		Storage:  v.Storage,
		Project:  files.Name,
		NoBackup: v.Backup != nil && !*v.Backup,
	}
}

// settingsOf returns the changes that a manifest entry makes to an existing volume. If the entry
// omits `backup`, a project's volume is backed up, and any other keeps its setting.
func settingsOf(wanted config.Volume, old api.Volume) (settings api.ConfigureVolume) {
	if wanted.SizeMiB > old.SizeMiB && !wanted.DefaultSize {
		settings.SizeMiB = wanted.SizeMiB
	}
	if backup := cmp.Or(wanted.Backup, new(old.Project != "" || !old.NoBackup)); *backup == old.NoBackup {
		settings.Backup = backup
	}
	return settings
}

// volumeGrowth bounds the wait for all disks to grow.
const volumeGrowth = time.Minute

// configureVolumes changes the existing volumes. One that cannot grow causes only a warning,
// because everything else works with its present size.
func (p *Plan) configureVolumes(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, volumeGrowth)
	defer cancel()
	for n := range p.deployment.volumes {
		step := &p.deployment.volumes[n]
		if backup := step.settings.Backup; backup != nil {
			if _, err := p.client.ConfigureVolume(ctx, step.old.ID, api.ConfigureVolume{Backup: backup}); err != nil {
				return p.files.InVolume(n, "backup", err)
			}
			p.done++
		}
		if step.settings.SizeMiB == 0 {
			continue
		}
		grown, err := p.client.ConfigureVolume(ctx, step.old.ID, api.ConfigureVolume{SizeMiB: step.settings.SizeMiB})
		if err != nil {
			step.settings.SizeMiB = 0
			p.options.Observer.Send(Warning{fmt.Sprintf("volume %s stays at %d MiB: %v", step.old.Name, step.old.SizeMiB, err)})
		} else if _, err := p.client.AwaitGrown(waiting, grown); err != nil {
			p.options.Observer.Send(Warning{err.Error()})
		}
	}
	return ctx.Err()
}

// supplyVolumes creates the missing volumes, and takes over those of other projects.
func (p *Plan) supplyVolumes(ctx context.Context) error {
	for n, step := range p.deployment.volumes {
		var err error
		switch step.result {
		case api.PutCreated:
			err = createAfterDeletion(ctx, p.client, volumeRequest(p.files, n), step.old)
		case api.PutChanged:
			_, err = p.client.UpdateVolume(ctx, step.old.ID, api.UpdateVolume{Project: p.files.Name})
		default:
			continue
		}
		if err != nil {
			return p.files.InVolume(n, "", err)
		}
		p.done++
	}
	return nil
}

func createAfterDeletion(ctx context.Context, c *client.Client, request api.CreateVolume, old api.Volume) error {
	if old.ID != "" {
		waiting, cancel := context.WithTimeout(ctx, volumeDeletion)
		defer cancel()
		if err := c.AwaitNoVolume(waiting, old.ID); err != nil {
			return fmt.Errorf("the earlier volume %s is not gone yet: %w", old.Name, err)
		}
	}
	_, err := c.CreateVolume(ctx, request)
	return cluster.Wrap(client.Overtaken(err, cluster.ErrExists), "create volume %s", request.Name)
}

func (d *deployment) volumeResults(files *config.Files) (list []Result) {
	for n, step := range d.volumes {
		line := Result{Kind: "volume", Name: files.Volumes[n].Name, Result: string(step.result)}
		if step.result == api.PutChanged {
			line.Changes, line.Step.WasIn = []string{"project"}, step.old.Project
		}
		if step.settings.SizeMiB != 0 {
			line.Result, line.Changes = string(api.PutChanged), append(line.Changes, "size_mib")
		}
		if step.settings.Backup != nil {
			line.Result, line.Changes = string(api.PutChanged), append(line.Changes, "backup")
		}
		list = append(list, line)
	}
	return list
}
