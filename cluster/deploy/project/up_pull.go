package project

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/compose/supply"
)

// applyPullPolicy applies --pull, and the marks that pull has left, to the services whose images
// come from a registry.
func (u *upRun) applyPullPolicy(supplies *supply.Supply) {
	for n, wanted := range u.project.Files.Services {
		spec := u.specOf(n)
		if !supplies.NodesPull(spec.Image) {
			continue
		}
		switch u.Pull {
		case "never":
			spec.Pull = cluster.PullNever
		case "always", "missing":
			spec.Pull = cluster.PullMissing
		}
		if u.Pull == "always" || spec.Pull != cluster.PullNever && u.before.marked(wanted.Name, spec.Image) {
			u.pulled = append(u.pulled, wanted.Name)
		}
	}
}
