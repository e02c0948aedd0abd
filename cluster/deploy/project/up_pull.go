package project

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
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

// pullRenewed checks that the new images can be pulled before Renew deletes their services. An
// update needs no such check, because nodes pull before they stop an instance.
func (u *upRun) pullRenewed(ctx context.Context, supplies *supply.Supply) error {
	for _, s := range u.recreated {
		n := u.entryOf(s.Name)
		if n < 0 {
			continue
		}
		spec, pull := u.specOf(n), u.client.PullMissing
		switch {
		case !supplies.NodesPull(spec.Image) || spec.Pull == cluster.PullNever:
			continue
		case slices.Contains(u.pulled, s.Name):
			pull = u.client.Pull
		case spec.Image == u.before.Workloads[s.Workload].Image:
			continue
		}
		u.before.Observer.Send(StatusChanged{composeName(s), "pulling " + spec.Image})
		switch _, err := u.before.pullImage(ctx, pull, s.Name, spec); {
		case errors.Is(err, cluster.ErrOverQuota): // the pull needs an instance
			u.before.warn("the quota leaves no room to pull the image of %s before it is deleted", composeName(s))
		case err != nil:
			return &deploy.UnchangedError{Err: fmt.Errorf("pull the image of %s: %w", composeName(s), err)}
		}
	}
	return nil
}
