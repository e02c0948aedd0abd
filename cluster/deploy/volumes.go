package deploy

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
)

// volumeStep is what happens to an entry of the manifest's volumes.
type volumeStep struct {
	result api.PutResult // changed means taken over
	old    api.Volume    // that has its name now, if any
}

// volumeDeletion bounds the wait for a deleted volume to release its name.
const volumeDeletion = time.Minute

// planVolumes adds the missing volumes to the request, and refuses those of other projects.
func (d *deployment) planVolumes(ctx context.Context, c *client.Client, files *config.Files) error {
	if len(files.Volumes) == 0 {
		return nil
	}
	all, err := c.Volumes(ctx)
	if err != nil {
		return err
	}
	existing := map[string]api.Volume{}
	for _, v := range all {
		existing[v.Name] = v
	}
	var problems config.Errors
	for n, wanted := range files.Volumes {
		old, exists := existing[wanted.Name]
		step := volumeStep{api.PutUnchanged, old}
		switch {
		case !exists || old.State == cluster.VolumeDeleting:
			step.result = api.PutCreated
			d.request.Volumes = append(d.request.Volumes, volumeRequest(files, n))
			d.volumeEntries = append(d.volumeEntries, n)
		case old.Project == "" || old.Project == files.Name || wanted.AnyProject:
		case d.request.TakeOver:
			step.result = api.PutChanged
		case !problems.Full():
			problems = append(problems, files.InVolume(n, "name", conflict(
				"volume %s belongs to project %s; give this one another name, or use --take-over", wanted.Name, old.Project)))
		}
		d.volumes = append(d.volumes, step)
	}
	return Unchanged(problems)
}

func volumeRequest(files *config.Files, n int) api.CreateVolume {
	v := files.Volumes[n]
	return api.CreateVolume{Name: v.Name, SizeMiB: v.SizeMiB, Image: v.Image, From: v.From, Part: v.Part, Project: files.Name}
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
		list = append(list, line)
	}
	return list
}
