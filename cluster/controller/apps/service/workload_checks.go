package service

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// checkWorkload refuses a workload that a service with this count and these policies cannot run.
func checkWorkload(s cluster.Service) error {
	var problems cluster.Problems
	spec := s.Current.Spec
	checkNamedVolumes(s, &problems)
	problems.AddIf(spec.Drain == cluster.StartFirst && hasLastingVolumes(spec), "workload",
		"%s has volumes and drain: start-first, but the old and the new instance cannot both have a volume that is not shared; use stop-first", s.Current.Name)
	problems.AddIf(spec.Restart == cluster.RestartAnyNode && s.Spec.OnLost == cluster.ReplaceLost, "on_lost",
		"%s has restart: any-node, so a missing instance moves with its volumes and needs no replacement; omit on_lost", s.Current.Name)
	pinned := spec.Requirements.Node != "" || spec.Requirements.Hostname != ""
	problems.AddIf(pinned && spec.Requirements.Spread != "" && s.Spec.Count > 1, "count",
		"must be at most 1, because workload %s names one node and requirements.spread allows one instance there", s.Current.Name)
	return problems.Err()
}

// checkDisksMove refuses `restart: any-node` if the service would use an existing disk on a node.
func checkDisksMove(r store.Reader, s cluster.Service) error {
	spec := s.Current.Spec
	if spec.Restart != cluster.RestartAnyNode {
		return nil
	}
	for v := range state.Volumes.List(r, s.Tenant) {
		user, _ := state.PeekInstance(r, v.Instance)
		own := user.Service == s.ID && v.Place.Number < len(spec.Volumes) && spec.Volumes[v.Place.Number].Volume == ""
		local := !v.Shared() && !state.Scratch(v) && (v.Storage != "" || v.Content != "")
		if local && (own || state.NamesVolume(spec, v)) {
			return fmt.Errorf("%w: workload %s has restart: any-node, but volume %s is not in Ceph; remove `restart`, or move the data to a volume in Ceph",
				cluster.ErrInvalid, s.Current.Name, state.VolumeName(v))
		}
	}
	return nil
}

// checkNamedVolumes adds the problems of the first named volume that has any.
func checkNamedVolumes(s cluster.Service, problems *cluster.Problems) {
	spec, known := s.Current.Spec, len(*problems)
	mounts := map[string]int{} // in each instance
	for _, v := range spec.Volumes {
		mounts[v.Volume]++
	}
	most := s.Spec.Count
	if spec.Drain == cluster.StartFirst {
		most += min(s.Policy().Parallel, s.Spec.Count)
	}
	for _, v := range spec.Volumes {
		if v.Volume == "" || len(*problems) > known {
			continue
		}
		problems.AddIf(!v.Shared && s.Spec.Count > 1, "count",
			"must be at most 1, because volume %s can be attached to one instance only; use size_mib to give each instance its own, or set shared: true", v.Volume)
		problems.AddIf(v.Shared && most*mounts[v.Volume] > cluster.MaxVolumeMounts, "count",
			"would give volume %s %d mounts, and the limit is %d; lower it", v.Volume, most*mounts[v.Volume], cluster.MaxVolumeMounts)
		problems.AddIf(v.Shared && most > 1 && spec.Requirements.Spread != "", "workload",
			"the instances of %s share volume %s, so they run on one node; remove requirements.spread", s.Current.Name, v.Volume)
		problems.AddIf(s.Spec.OnLost == cluster.ReplaceLost, "on_lost", "a replacement cannot have volume %s while the missing instance does; use wait", v.Volume)
	}
}
