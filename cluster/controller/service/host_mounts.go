package service

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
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
			losses = append(losses, loss{
				cause:   cluster.CauseVolume,
				refusal: fmt.Sprintf("%s would get %s at %s, in place of %s, which has its data; keep that mount, or use --force, which keeps those files", s.Name, now, was.Target, was),
				note:    fmt.Sprintf("%s does not get %s at %s; its files stay on the node", s.Name, was, was.Target),
			})
		}
	}
	return losses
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
