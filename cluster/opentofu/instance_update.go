package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// started is client.Ready, but also accepts a program that has already succeeded.
func started(i api.Instance, gone bool) (bool, error) {
	if done, _ := client.Succeeded(i, gone); done {
		return true, nil
	}
	return client.Ready(i, gone)
}

// adjustInstance makes the changes that need no replacement. Only a new VM is restarted for a size.
func adjustInstance(x *call, old, want instance, isNew bool) error {
	var i api.Instance
	err := x.poll("it can be read", func() (_ bool, err error) {
		i, err = x.Instance(x.ctx, x.ref)
		return true, err
	})
	// step runs a change if it is needed and nothing has failed.
	step := func(needed bool, change func() (api.Instance, error)) {
		if needed && err == nil {
			i, err = change()
		}
	}
	await := func(needed bool, reached client.Reached) {
		step(needed, func() (api.Instance, error) { return i, errorOf(x.Wait(x.ctx, []api.Instance{i}, reached, nil)) })
	}
	groups := *cmp.Or(want.SecurityGroups, &i.SecurityGroups)
	for _, group := range without(groups, i.SecurityGroups) { // first, so that it is never without one
		step(true, func() (api.Instance, error) { return x.AttachSecurityGroup(x.ctx, group, x.ref) })
	}
	if err != nil && isNew { // it must not run without its groups
		return errors.Join(err, errorOf(x.StopInstance(context.WithoutCancel(x.ctx), x.ref)))
	}
	for _, group := range without(i.SecurityGroups, groups) {
		step(true, func() (api.Instance, error) { return x.DetachSecurityGroup(x.ctx, group, x.ref) })
	}
	labels := api.LabelInstance{Set: want.Labels, Remove: without(slices.Collect(maps.Keys(old.Labels)), slices.Collect(maps.Keys(want.Labels)))}
	step(len(labels.Set)+len(labels.Remove) > 0 && !maps.Equal(i.Labels, want.Labels), func() (api.Instance, error) { return x.LabelInstance(x.ctx, x.ref, labels) })
	await(isNew && i.Desired != cluster.WantStopped, started)

	had, wanted := x.byID(old.Volumes), x.byID(want.Volumes)
	detach, attach := without(had, wanted), without(wanted, had)
	step(true, func() (api.Instance, error) { return i, x.checkDetach(detach) })
	for _, v := range attach { // before it stops
		step(true, func() (api.Instance, error) { return i, x.checkAttach(i, v.Volume) })
	}
	stop := err == nil && i.Desired != cluster.WantStopped && (want.Stopped || i.Kind != cluster.KindVM && len(detach)+len(attach) > 0)
	step(stop, func() (api.Instance, error) { return x.StopInstance(x.ctx, x.ref) })
	await(stop || x.unfinished && want.Stopped, client.Inactive)
	step(true, func() (api.Instance, error) { return i, x.changeVolumes(detach, attach) })
	if err != nil && stop && !want.Stopped {
		if len(detach) > 0 { // it could write where a volume should be
			return fmt.Errorf("%w; the instance stays stopped until its volumes are corrected", err)
		}
		return errors.Join(err, errorOf(x.StartInstanceWithData(x.ctx, x.ref)))
	}

	resize := cmp.Or(want.VCPUs, i.VCPUs) != i.VCPUs || cmp.Or(want.MemoryMiB, i.MemoryMiB) != i.MemoryMiB || cmp.Or(want.DiskMiB, i.DiskMiB) != i.DiskMiB
	step(resize, func() (api.Instance, error) { return x.ResizeInstance(x.ctx, x.ref, want.ResizeInstance) })
	step(resize || x.unfinished, func() (api.Instance, error) { return x.AwaitResized(x.ctx, i) })
	needsRestart := resize && i.Resize != nil && !want.Stopped
	step(needsRestart && isNew, func() (api.Instance, error) { return x.RestartInstance(x.ctx, x.ref) })
	if needsRestart && !isNew && err == nil {
		x.warn("gets its new size at its next start", "To restart it now:\n\n  %s --tenant %s restart instance %s", x.provider.ciao, i.Tenant, i.Name)
	}

	start := !want.Stopped && (i.Desired == cluster.WantStopped || i.State == cluster.Failed)
	step(start, func() (api.Instance, error) { return x.StartInstanceWithData(x.ctx, x.ref) })
	await(start || x.unfinished && !want.Stopped, started)
	step(x.unfinished, func() (api.Instance, error) { return i, x.changeVolumes(nil, wanted) })
	return err
}

// byID names volumes by their ids where possible, so that another spelling detaches nothing.
func (x *call) byID(mounts []api.InstanceVolume) []api.InstanceVolume {
	mounts = slices.Clone(mounts)
	for n, mount := range mounts {
		v, _ := x.Volume(x.ctx, mount.Volume)
		mounts[n].Volume = cmp.Or(v.ID, mount.Volume)
	}
	return mounts
}

// checkAttach finds a missing or unreachable volume. The API checks an attachment only when the
// instance has stopped.
func (x *call) checkAttach(i api.Instance, ref string) error {
	v, err := x.Volume(x.ctx, ref)
	if err == nil && v.Storage != cluster.StorageCeph && v.Node != "" && i.Node != "" && v.Node != i.Node {
		return problem("volumes", "%s is on another node; have an operator run `ciao --admin --tenant %s move --volume %s --to %s`, or replace the instance with `tofu taint`",
			v.Name, i.Tenant, cmp.Or(v.Name, v.ID), i.Node)
	}
	return err
}

// checkDetach refuses volumes that have other mounts, because the API would detach those too.
func (x *call) checkDetach(mounts []api.InstanceVolume) error {
	for _, mount := range mounts {
		v, err := x.Volume(x.ctx, mount.Volume)
		if err != nil {
			return err
		}
		if len(v.Mounts()) > 1 || v.Instance != x.ref {
			return problem("volumes", "detaching %s would remove its other mounts too; have this instance replaced instead, with `tofu taint`", v.Name)
		}
	}
	return nil
}

func (x *call) changeVolumes(detach, attach []api.InstanceVolume) error {
	for _, v := range detach {
		if _, err := x.DetachVolume(x.ctx, v.Volume); err != nil {
			return err
		}
		if _, err := x.AwaitVolume(x.ctx, v.Volume, cluster.VolumeAvailable); err != nil {
			return err
		}
	}
	for _, v := range attach {
		found, err := x.Volume(x.ctx, v.Volume)
		if err == nil && !slices.Contains(mountsOf(found, v.Volume, x.ref), v) {
			_, err = x.AttachVolume(x.ctx, v.Volume, api.AttachVolume{Instance: x.ref, Target: v.Target, ReadOnly: v.ReadOnly, Shared: v.Shared})
		}
		if err == nil {
			_, err = x.AwaitVolume(x.ctx, v.Volume, cluster.VolumeAttached)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// announceUpdate warns of the effects of an update that are easy to miss in its plan.
func (x *call) announceUpdate(old, want instance, kind cluster.Kind) {
	if old.WorkloadID == "" {
		x.warn("keeps the workload that it was deleted with", "This update only records workload_id. If you have edited that workload since, only a replacement applies it.")
	}
	had, wanted := x.byID(old.Volumes), x.byID(want.Volumes)
	if kind != cluster.KindVM && !old.Stopped && !want.Stopped && len(without(had, wanted))+len(without(wanted, had)) > 0 {
		x.warn("will restart", "Only a VM can change its volumes while it runs.")
	}
	for n, mount := range had {
		if x.certain() && !slices.ContainsFunc(wanted, func(w api.InstanceVolume) bool { return w.Volume == mount.Volume }) {
			x.warn("loses access to volume "+old.Volumes[n].Volume, "The volume is detached, and keeps its data. To have it attached, list it in volumes.")
		}
	}
}
