package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

type instance struct {
	Name                string `json:"name" null:"refused" tf:"fixed" doc:"its host and DNS name"`
	WorkloadID          string `json:"workload_id" tf:"fixed" doc:"id of its workload"`
	api.CreateInstances `tf:"fixed" omit:"workload from replicas name labels volumes"`
	api.ResizeInstance  `tf:"sticky"`
	Labels              map[string]string    `json:"labels,omitempty"`
	Volumes             []api.InstanceVolume `json:"volumes,omitempty" doc:"volumes to attach in addition to the workload's; a change restarts a container or process"`
	SecurityGroups      *[]string            `json:"security_groups,omitempty" tf:"sticky" doc:"names of all its groups; it is created with its workload's, and gets these right afterwards"`
	Stopped             bool                 `json:"stopped,omitempty" doc:"keep it stopped"`
	DiscardData         bool                 `json:"discard_data,omitempty" tf:"local" doc:"allow a plan to replace it although it has a root disk, VOLUME data or an ephemeral volume"`
	Owned
	Addresses []netip.Addr        `json:"addresses" tf:"output fixed" doc:"addresses in its tenant's network"`
	SSH       *api.Endpoint       `json:"ssh" tf:"output" doc:"SSH endpoint outside its network, if any"`
	Ports     []api.PublishedPort `json:"endpoints" tf:"output" doc:"where its published ports are"`
	State     cluster.State       `json:"state" tf:"output" doc:"such as active, stopped or exited"`
}

func (i instance) request() api.CreateInstances {
	r := i.CreateInstances
	r.Name, r.Workload, r.Labels, r.Volumes = i.Name, i.WorkloadID, i.Labels, i.Volumes
	return r
}

// haveData reports whether deleting some instances deletes data. That includes ephemeral volumes,
// from which a VM may boot.
func (x *call) haveData(all ...api.Instance) (bool, error) {
	volumes, err := x.Volumes(x.ctx)
	return slices.ContainsFunc(all, func(i api.Instance) bool {
		own := func(v api.Volume) bool { return v.Instance == i.ID && v.Ephemeral && !v.ReadOnly }
		return i.Desired != cluster.WantDeleted && (i.OnlyCopy || slices.ContainsFunc(volumes, own))
	}), err
}

var instances = kind[instance]{
	noun: "instance",
	doc:  "One VM, container or process. It starts with the size of its workload, and is then resized.",
	read: readInstance,
	normalize: func(i *instance) {
		i.VCPUs = math.Round(i.VCPUs*float64(cluster.VCPU)) / float64(cluster.VCPU)
		if i.SecurityGroups != nil {
			*i.SecurityGroups = slices.Compact(slices.Sorted(slices.Values(*i.SecurityGroups)))
		}
		slices.SortFunc(i.Volumes, func(a, b api.InstanceVolume) int { return cmp.Compare(a.Volume, b.Volume) })
	},
	stale: func(_ *call, old, want instance) (bool, error) {
		return old.State == cluster.Failed && !want.Stopped, nil
	},
	check: checkInstance,
	hasData: func(x *call, ref string) (bool, error) {
		i, err := x.Instance(x.ctx, ref)
		if err != nil {
			return false, err
		}
		return x.haveData(i)
	},
	create: func(x *call, want instance) error {
		if err := x.revive("instance", want.Name); err != nil {
			return err
		}
		if x.ref == "" {
			made, err := x.CreateInstances(x.ctx, want.request())
			if err != nil {
				return err
			}
			x.ref = made[0].ID
		}
		return adjustInstance(x, want, want, true)
	},
	update: func(x *call, old, want instance) error { return adjustInstance(x, old, want, false) },
	remove: func(x *call, _ instance) error {
		if _, err := x.DeleteInstance(x.ctx, x.ref); err != nil {
			return err
		}
		return awaitGone(x, x.Instance)
	},
}

func readInstance(x *call, known *instance) (instance, error) {
	i, err := x.Instance(x.ctx, x.ref)
	switch {
	case err != nil:
		return instance{}, err
	case i.Redacted:
		return instance{}, errViewer
	case i.Service+i.Job != "":
		return instance{}, fmt.Errorf("it belongs to %s; import that service or job instead", i.Service+i.Job)
	}
	m := instance{
		Owned: owned(i.ID, i.Tenant), Name: i.Name, WorkloadID: i.WorkloadID,
		CreateInstances: convert[api.CreateInstances](i), ResizeInstance: convert[api.ResizeInstance](i),
		Labels: i.Labels, SecurityGroups: &i.SecurityGroups, Stopped: i.Desired == cluster.WantStopped,
		Addresses: i.Addresses, SSH: i.SSH, Ports: i.Ports, State: i.State,
	}
	if i.Desired == cluster.WantDeleted {
		m.State = cluster.Deleting
	}
	if known == nil {
		m.Volumes, err = x.addedVolumes(i)
		return m, err
	}
	// These cannot change, but an undeleted instance may no longer report them.
	m.WorkloadID, m.CreateInstances = known.WorkloadID, known.CreateInstances
	for _, listed := range known.Volumes {
		v, err := x.Volume(x.ctx, listed.Volume)
		if err != nil && !missing(err, "volume") {
			return m, err
		}
		m.Volumes = append(m.Volumes, mountsOf(v, listed.Volume, i.ID)...)
	}
	return m, nil
}

func mountsOf(v api.Volume, ref, instanceID string) (mounts []api.InstanceVolume) {
	for _, mount := range v.Mounts() {
		if mount.Instance == instanceID {
			mounts = append(mounts, api.InstanceVolume{Volume: ref, Target: mount.Target, ReadOnly: mount.ReadOnly, Shared: v.SharedBy != nil})
		}
	}
	return mounts
}

// addedVolumes returns the volumes of an instance that do not come from its workload.
func (x *call) addedVolumes(i api.Instance) (added []api.InstanceVolume, err error) {
	w, err := x.Workload(x.ctx, i.WorkloadID)
	if err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return nil, err
	}
	all, err := x.ForTenant(i.Tenant).Volumes(x.ctx)
	for _, v := range all {
		if v.Name != "" && !slices.ContainsFunc(w.Volumes, func(s api.VolumeSpec) bool { return s.Volume == v.Name || s.Volume == v.ID }) {
			added = append(added, mountsOf(v, v.Name, i.ID)...)
		}
	}
	return added, err
}

func checkInstance(x *call, old *instance, want instance) error {
	var problems cluster.Problems
	problems.AddIf(want.WorkloadID != unknownText && !cluster.ValidID(want.WorkloadID), "workload_id", "is not an id; use that of a ciao_workload resource or data source")
	for n, name := range *cmp.Or(want.SecurityGroups, new([]string)) {
		problems.AddSecurityGroupName(fmt.Sprintf("security_groups[%d]", n), name)
	}
	w, _ := x.Workload(x.ctx, want.WorkloadID) // without it, only the general limits apply
	problems.AddIf(old == nil && w.Drain == cluster.StartFirst, "workload_id",
		"its drain is start-first, so an evacuation would give the instance another name and id; remove drain, or use a ciao_service")
	resized := convert[api.CreateWorkload](w)
	size := &resized.Requirements
	size.VCPUs, size.MemoryMiB, size.DiskMiB = cmp.Or(want.VCPUs, size.VCPUs), cmp.Or(want.MemoryMiB, size.MemoryMiB), cmp.Or(want.DiskMiB, size.DiskMiB)
	size.Limits = api.Limits{}
	spec, err := resized.Spec()
	for _, p := range problemsOf(cmp.Or(err, spec.WithDefaults().ValidateSize())) {
		name, isSize := strings.CutPrefix(p.Path, "requirements.")
		problems.AddIf(isSize, name, "%s", p.Problem)
	}
	request := want.request()
	if old != nil {
		request.Volumes = without(want.Volumes, old.Volumes)
		if err := x.checkDetach(without(x.byID(old.Volumes), x.byID(want.Volumes))); err != nil {
			return err
		}
		problems.AddIf(w.Kind == cluster.KindVM && want.DiskMiB < old.DiskMiB, "disk_mib", "a VM's disk cannot shrink; set at least %d", old.DiskMiB)
		if w.Kind != cluster.KindVM && !old.Stopped && !want.Stopped && len(request.Volumes)+len(without(old.Volumes, want.Volumes)) > 0 {
			x.warn("will restart", "Only a VM can change its volumes while it runs.")
		}
	}
	_, err = x.try(api.PlanRequest{Instances: []api.CreateInstances{request}})
	if old != nil && !errors.Is(err, cluster.ErrInvalid) {
		err = nil // the trial was of a second instance
	}
	return cmp.Or(problems.Err(), err)
}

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
	for _, group := range without(i.SecurityGroups, groups) {
		step(true, func() (api.Instance, error) { return x.DetachSecurityGroup(x.ctx, group, x.ref) })
	}
	labels := api.LabelInstance{Set: want.Labels, Remove: without(slices.Collect(maps.Keys(old.Labels)), slices.Collect(maps.Keys(want.Labels)))}
	step(len(labels.Set)+len(labels.Remove) > 0 && !maps.Equal(i.Labels, want.Labels), func() (api.Instance, error) { return x.LabelInstance(x.ctx, x.ref, labels) })
	await(isNew && i.Desired != cluster.WantStopped, started)

	had, wanted := x.byID(old.Volumes), x.byID(want.Volumes)
	detach, attach := without(had, wanted), without(wanted, had)
	step(true, func() (api.Instance, error) { return i, x.checkDetach(detach) })
	stop := i.Desired != cluster.WantStopped && (want.Stopped || i.Kind != cluster.KindVM && len(detach)+len(attach) > 0)
	step(stop, func() (api.Instance, error) { return x.StopInstance(x.ctx, x.ref) })
	await(stop, client.Inactive)
	step(true, func() (api.Instance, error) { return i, x.changeVolumes(detach, attach) })

	resize := cmp.Or(want.VCPUs, i.VCPUs) != i.VCPUs || cmp.Or(want.MemoryMiB, i.MemoryMiB) != i.MemoryMiB || cmp.Or(want.DiskMiB, i.DiskMiB) != i.DiskMiB
	step(resize, func() (api.Instance, error) { return x.ResizeInstance(x.ctx, x.ref, want.ResizeInstance) })
	step(resize, func() (api.Instance, error) { return x.AwaitResized(x.ctx, i) })
	needsRestart := resize && i.Resize != nil && !want.Stopped
	step(needsRestart && isNew, func() (api.Instance, error) { return x.RestartInstance(x.ctx, x.ref) })
	if needsRestart && !isNew && err == nil {
		x.warn("gets its new size at its next start", "To restart it now:\n\n  %s --tenant %s restart instance %s", x.ciao, i.Tenant, i.Name)
	}

	start := !want.Stopped && (i.Desired == cluster.WantStopped || i.State == cluster.Failed)
	step(start, func() (api.Instance, error) { return x.StartInstanceWithData(x.ctx, x.ref) })
	await(start, started)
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

// checkDetach refuses volumes that other instances have, because the API would detach those too.
func (x *call) checkDetach(mounts []api.InstanceVolume) error {
	for _, mount := range mounts {
		v, err := x.Volume(x.ctx, mount.Volume)
		if err != nil {
			return err
		}
		if len(mountsOf(v, v.ID, x.ref)) < len(v.Mounts()) {
			return problem("volumes", "detaching %s would take it from other instances too; have this instance replaced instead, with `tofu taint`", v.Name)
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
