package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
)

// usesSecurityGroups reports whether the files need a plan for their groups, or for its warnings.
func usesSecurityGroups(files *config.Files) bool {
	return len(files.SecurityGroups) > 0 || slices.ContainsFunc(files.Workloads, func(w config.Workload) bool { return len(w.Spec.SecurityGroups) > 0 })
}

func plannedSecurityGroups(groups []config.SecurityGroup) (planned []api.PlannedSecurityGroup) {
	for _, g := range groups {
		planned = append(planned, api.PlannedSecurityGroup{
			Name:             g.Name,
			PutSecurityGroup: api.PutSecurityGroup{Project: g.Project, Inbound: g.Inbound, Outbound: g.Outbound},
		})
	}
	return planned
}

// warnOfSecurityGroups warns of plain instances that lack a group of their workload, because apply
// never changes those.
func (p *Plan) warnOfSecurityGroups() {
	wanted := map[string][]string{} // by workload, until it has had its warning
	for _, w := range p.files.Workloads {
		wanted[w.Name] = w.Spec.SecurityGroups
	}
	for _, i := range p.Existing {
		if at := slices.IndexFunc(wanted[i.Workload], func(name string) bool { return !slices.Contains(i.SecurityGroups, name) }); at >= 0 {
			p.options.Observer.Send(Warning{fmt.Sprintf("instance %s is not in security group %s of its workload; `ciao attach security-group %[2]s %[1]s` adds it",
				i.Name, wanted[i.Workload][at])})
			delete(wanted, i.Workload)
		}
	}
}

// otherWayToChange completes the refusal to change a workload in these fields.
func otherWayToChange(fields []string) string {
	if slices.Equal(fields, []string{"security_groups"}) {
		return ", or change its instances with `ciao attach security-group` and `ciao detach security-group`"
	}
	return ""
}

// supplySecurityGroups sends the groups that differ, on condition that they are as they were
// planned.
func (p *Plan) supplySecurityGroups(ctx context.Context) error {
	for n, step := range p.deployment.steps.SecurityGroups {
		if step.Result == api.PutUnchanged {
			continue
		}
		if _, err := p.client.IfUnchanged(step.ETag).PutSecurityGroup(ctx, step.Name, p.deployment.request.SecurityGroups[n].PutSecurityGroup); err != nil {
			return p.files.InSecurityGroup(n, "", fmt.Errorf("security group %s: %w", step.Name, err))
		}
		p.done++
	}
	return nil
}

// memberDeparture bounds the wait for the instances of updated services to leave pruned groups.
const memberDeparture = 10 * time.Second

// pruneSecurityGroups deletes the groups that have left the manifest. One that a longer update
// still uses causes only a warning.
func (p *Plan) pruneSecurityGroups(ctx context.Context) error {
	deadline := time.Now().Add(memberDeparture)
	for n := range p.deployment.steps.PruneSecurityGroups {
		step := &p.deployment.steps.PruneSecurityGroups[n]
		remove := func() error { return p.client.IfUnchanged(step.ETag).DeleteSecurityGroup(ctx, step.Name) }
		inUse := func(err error) bool {
			return errors.Is(err, cluster.ErrConflict) && cluster.CauseOf(err) != cluster.CauseChanged
		}
		err := remove()
		for inUse(err) && time.Now().Before(deadline) {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(memberDeparture / 50):
				err = remove()
			}
		}
		switch {
		case inUse(err):
			step.Result = api.PutUnchanged
			p.options.Observer.Send(Warning{"security group " + step.Name + " is still in use; prune again when the update is complete"})
		case err != nil && !errors.Is(err, cluster.ErrNotFound):
			return fmt.Errorf("delete security group %s: %w", step.Name, err)
		default:
			p.done++
		}
	}
	return nil
}

// DeleteSecurityGroups deletes those of some groups that nothing else uses, and returns the others.
func DeleteSecurityGroups(ctx context.Context, c *client.Client, groups []api.SecurityGroup) (left []api.SecurityGroup, err error) {
	for _, g := range groups {
		switch err := c.DeleteSecurityGroup(ctx, g.ID); {
		case errors.Is(err, cluster.ErrConflict):
			left = append(left, g)
		case err != nil && !errors.Is(err, cluster.ErrNotFound):
			return nil, fmt.Errorf("delete security group %s: %w", g.Name, err)
		}
	}
	if len(left) < len(groups) { // one deletion may free another group
		return DeleteSecurityGroups(ctx, c, left)
	}
	return left, nil
}

func securityGroupResults(steps []api.PlanStep) (list []Result) {
	for _, step := range steps {
		list = append(list, Result{Kind: step.Kind, Name: step.Name, Result: string(step.Result), Changes: step.Fields, Rules: step.Rules, Step: step})
	}
	return list
}
