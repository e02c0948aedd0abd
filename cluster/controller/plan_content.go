package controller

import (
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// assumeContent stores the images, secrets and volumes that the rest of a plan may use.
func (p planning) assumeContent() {
	before := len(p.refusals)
	p.each(RefusedImage, len(p.request.Collect), p.collectImage)
	p.each(RefusedImage, len(p.request.Images), p.assumeImage)
	p.each(RefusedSecret, len(p.request.Secrets), func(n int) error { return p.request.Secrets[n](p.Tx) })
	if len(p.refusals) == before {
		p.each(RefusedVolume, len(p.request.Volumes), p.createVolume)
	}
	if len(p.refusals) > before { // the workloads would only miss them
		p.stopIfRefused()
	}
}

func (p planning) collectImage(n int) error {
	image, err := state.Images.FindOwn(p.Tx, p.tenant, p.request.Collect[n])
	if err != nil || unusedImage(p.Tx, image) != nil {
		return nil
	}
	p.plan.Unused = append(p.plan.Unused, image.ID)
	return state.Images.Remove(p.Tx, image)
}

// assumeImage adds an active image. One that had its name is kept without a name, and stays in the
// quota.
func (p planning) assumeImage(n int) error {
	image, err := p.c.newImage(p.tenant, p.request.Images[n])
	if err != nil {
		return err
	}
	var problems cluster.Problems
	problems.AddIf(image.Format == "", "format", "is required in a plan")
	problems.AddIf(image.Digest == "", "digest", "is required in a plan")
	if err := problems.Err(); err != nil {
		return err
	}
	image.State = cluster.ImageActive
	if old, err := state.Images.FindOwn(p.Tx, p.tenant, image.Name); err == nil {
		if err := checkReplaces(p.Tx, old, image); err != nil {
			return err
		}
		old.Name = ""
		if err := state.Images.Update(p.Tx, old); err != nil {
			return err
		}
	}
	return cluster.Wrap(state.Images.Add(p.Tx, image), "image %q", image.Name)
}

// createVolume takes a volume that is being deleted for gone, because clients wait for that.
func (p planning) createVolume(n int) error {
	request := p.request.Volumes[n]
	if err := p.c.validateVolume(p.tenant, request); err != nil {
		return err
	}
	var removed error
	if old, err := state.Volumes.Find(p.Tx, p.tenant, request.Name); err == nil && old.State == cluster.VolumeDeleting {
		removed = state.Volumes.Remove(p.Tx, old)
	}
	_, err := p.c.addVolume(p.Tx, p.tenant, request)
	return cluster.Wrap(errors.Join(removed, err), "volume %q", request.Name)
}
