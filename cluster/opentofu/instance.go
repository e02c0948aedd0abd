package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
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

// stakeOf looks for data in instances, and in the volumes that were created with them.
func (x *call) stakeOf(all ...api.Instance) (data stake, err error) {
	volumes, err := x.Volumes(x.ctx)
	note := func(has, erased bool) {
		if has && erased {
			data = erasedData
		} else if has {
			data = max(data, keptData)
		}
	}
	for _, i := range all {
		if i.Desired == cluster.WantDeleted {
			continue
		}
		note(i.OnlyCopy, i.KeptFor == 0)
		for _, v := range volumes {
			note(v.Instance == i.ID && !v.ReadOnly && (v.Ephemeral || v.Name == ""), v.Ephemeral)
		}
	}
	return data, err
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
		slices.SortFunc(i.Volumes, func(a, b api.InstanceVolume) int {
			return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.Target, b.Target))
		})
	},
	stale: func(x *call, old, want instance) (bool, error) {
		return x.unfinished || old.State == cluster.Failed && !want.Stopped, x.checkInheritedGroups(old)
	},
	check: checkInstance,
	stake: func(x *call, ref string) (stake, error) {
		i, err := x.Instance(x.ctx, ref)
		if err != nil {
			return noData, err
		}
		return x.stakeOf(i)
	},
	create: createInstance,
	update: func(x *call, old, want instance) error { return adjustInstance(x, old, want, false) },
	remove: func(x *call, _ instance) error {
		if _, err := x.DeleteInstance(x.ctx, x.ref); err != nil {
			return err
		}
		return awaitGone(x, x.Instance)
	},
}

func createInstance(x *call, want instance) error {
	for _, group := range *cmp.Or(want.SecurityGroups, new([]string)) {
		if _, err := x.SecurityGroup(x.ctx, group); err != nil {
			return problem("security_groups", "%v; create it first", err)
		}
	}
	if err := x.revive("instance", want.Name); err != nil {
		return err
	}
	if x.ref == "" {
		made, err := x.CreateInstances(x.ctx, want.request())
		if err != nil {
			return err
		}
		x.ref = made[0].ID
		return adjustInstance(x, want, want, true)
	}
	x.warn("is back as it was", "It has the workload, environment, SSH keys and network that it was deleted with. If you have edited those since, only a replacement applies them. The next plan shows such edits, except those of the workload.")
	old, err := readInstance(x, new(want))
	if err != nil {
		return err
	}
	return adjustInstance(x, old, want, true)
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
	m.WorkloadID = known.WorkloadID // an undeleted instance may no longer report it
	seen := map[string]bool{}
	for _, listed := range known.Volumes {
		v, err := x.Volume(x.ctx, listed.Volume)
		if err != nil && !missing(err, "volume") {
			return m, err
		}
		if !seen[v.ID] {
			seen[v.ID], m.Volumes = true, append(m.Volumes, mountsOf(v, listed.Volume, i.ID)...)
		}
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

// checkInheritedGroups reports an instance that should have its workload's groups, but has others.
// It does not correct them, because both joining and leaving a group can allow more.
func (x *call) checkInheritedGroups(i instance) error {
	if !x.config["security_groups"].IsNull() || i.WorkloadID == "" {
		return nil
	}
	w, err := x.Workload(x.ctx, i.WorkloadID)
	switch has := *cmp.Or(i.SecurityGroups, new([]string)); {
	case errors.Is(err, cluster.ErrNotFound):
	case err != nil:
		return err
	case len(has) == 0 && len(w.SecurityGroups) > 0:
		return problem("security_groups", `it is in none of its workload's groups, so nothing restricts it; set security_groups = ["%s"]`, strings.Join(w.SecurityGroups, `", "`))
	case len(without(has, w.SecurityGroups))+len(without(w.SecurityGroups, has)) > 0:
		x.warn("has other security groups than its workload", "It stays in %s. List the groups that it should have in security_groups.", strings.Join(has, ", "))
	}
	return nil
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
	if !x.config["security_groups"].IsNull() && want.SecurityGroups != nil && len(*want.SecurityGroups) == 0 {
		problems.AddIf(len(w.SecurityGroups) > 0, "security_groups", "is empty, so it would leave its workload's groups; list them, or remove the attribute")
		if old != nil && old.SecurityGroups != nil && len(*old.SecurityGroups) > 0 {
			x.warn("leaves its last security group", "Nothing restricts its connections afterwards.")
		}
	}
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
		if err := cmp.Or(x.checkInheritedGroups(*old), x.checkDetach(without(x.byID(old.Volumes), x.byID(want.Volumes)))); err != nil {
			return err
		}
		problems.AddIf(w.Kind == cluster.KindVM && want.DiskMiB < old.DiskMiB, "disk_mib", "a VM's disk cannot shrink; set at least %d", old.DiskMiB)
		x.announceUpdate(*old, want, w.Kind)
	}
	_, err = x.try(api.PlanRequest{Instances: []api.CreateInstances{request}})
	if old != nil && !errors.Is(err, cluster.ErrInvalid) {
		err = nil // the trial was of a second instance
	}
	return cmp.Or(problems.Err(), err)
}
