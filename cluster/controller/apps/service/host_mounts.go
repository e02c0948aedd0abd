package service

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func hostMounts(spec cluster.WorkloadSpec) (mounts []mount) {
	for _, m := range spec.HostMounts {
		mounts = append(mounts, mount{VolumeSpec: cluster.VolumeSpec{Target: m.Target, Subpath: m.Subpath, ReadOnly: m.ReadOnly}, grant: m.Grant})
	}
	return mounts
}

// hostMountLosses applies the rule for edits of mounts to the writable host mounts that a service
// has run with. One with which it has never started has none of its data.
func hostMountLosses(r store.Reader, s cluster.Service, to cluster.WorkloadSpec) (losses []loss) {
	var used []mount
	if s.Current.Good {
		used = hostMounts(s.Current.Spec)
	}
	seen := map[uint64]bool{s.Current.Number: s.Current.Good}
	for i := range state.Instances.By(r, state.ByService, s.ID) {
		if i.Bound && !i.Member.Kept && !seen[i.Revision] {
			seen[i.Revision], used = true, append(used, hostMounts(i.Spec)...)
		}
	}
	for _, was := range slices.DeleteFunc(used, func(m mount) bool { return m.ReadOnly }) {
		now := shownAt(allMounts(r, s, to, numbersOrFirst(s)[0]), was.Target)
		if !sameDirectory(r, s.Tenant, was, now) {
			losses = append(losses, hostLoss(s, was.Target, was, now))
		}
	}
	return losses
}

// coveredHostFiles finds the new mounts inside a writable host mount. None gets a copy.
func coveredHostFiles(r store.Reader, s cluster.Service, before, after []mount) (losses []loss) {
	for _, inner := range after {
		was := shownAt(before, inner.Target)
		if was.grant != "" && !was.ReadOnly && was.Target != inner.Target && !sameDirectory(r, s.Tenant, was, inner) {
			l := hostLoss(s, inner.Target, was, inner)
			l.ifAt = inner.Target
			losses = append(losses, l)
		}
	}
	return losses
}

func hostLoss(s cluster.Service, target string, was, now mount) loss {
	return loss{
		cause:   cluster.CauseVolume,
		refusal: fmt.Sprintf("%s would get %s at %s, in place of %s, which has its data; keep that mount, or use --force, which keeps those files", s.Name, now, target, was),
		note:    fmt.Sprintf("%s does not get %s at %s; its files stay on the node", s.Name, was, target),
	}
}

// droppedMounts names the mounts with data that a rollback to a workload would detach, or is empty.
func droppedMounts(r store.Reader, s cluster.Service, to cluster.WorkloadSpec) string {
	var mounts []string
	if volumes := droppedVolumes(r, s, to); len(volumes) > 0 {
		mounts = append(mounts, "volume "+ListSome(volumes, ", "))
	}
	if len(hostMountLosses(r, s, to)) > 0 {
		mounts = append(mounts, "a writable host mount")
	}
	return ListSome(mounts, " and ")
}

// sameDirectory reports whether two mounts show one directory of a node, perhaps by different
// grants.
func sameDirectory(r store.Reader, tenant string, a, b mount) bool {
	hostPath := func(m mount) string {
		g, _ := state.GrantNamed(r, tenant, m.grant)
		return path.Join(cmp.Or(g.Directory, m.grant), m.Subpath)
	}
	return b.grant != "" && hostPath(a) == hostPath(b) && (a.grant == b.grant || len(state.NodesWithGrants(r, tenant, []string{a.grant, b.grant})) > 0)
}
