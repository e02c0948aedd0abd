package project

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/compose/supply"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
)

// applyPullPolicy applies --pull to the services whose images come from a registry. Only a new
// instance pulls, so "always" is refused where replacing one would discard data.
func (u *upRun) applyPullPolicy(supplies *supply.Supply) error {
	if u.Pull == "" || u.Pull == "policy" {
		return nil
	}
	var problems config.Errors
	for n, wanted := range u.project.Files.Services {
		spec := u.specOf(n)
		if !supplies.NodesPull(spec.Image) {
			continue
		}
		spec.Pull = cluster.PullMissing
		switch u.Pull {
		case "never":
			spec.Pull = cluster.PullNever
		case "always":
			u.pulled = append(u.pulled, wanted.Name)
			s, _ := u.before.Service(wanted.Name)
			if u.before.holdsData(s) && !u.Force && !slices.Contains(namesOf(u.recreated, serviceName), s.Name) {
				problems = append(problems, u.wouldDiscard(s, "pulling the image of"))
			}
		}
	}
	return deploy.Unchanged(problems)
}

// pullAgain starts a revision that pulls, and records it in the plan. A new service needs one too,
// because its node may have cached an older image.
func (u *upRun) pullAgain(ctx context.Context, p *deploy.Plan) error {
	for n := range p.ServiceSteps() {
		step := &p.ServiceSteps()[n]
		if !slices.Contains(u.pulled, step.Name) {
			continue
		}
		s, err := u.client.RestartService(ctx, step.Name, api.RestartService{Pull: true, Force: u.Force || step.Result == api.PutCreated})
		if err != nil {
			return fmt.Errorf("pull the image of %s: %w", step.Name, err)
		}
		step.Revision, step.Effect = s.Revision, cluster.EffectReplace
		if step.Result == api.PutUnchanged {
			step.Result = api.PutChanged
		}
	}
	return nil
}
