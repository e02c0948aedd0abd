package project

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A project gets the security groups of its internal networks when it is deployed. Services that
// already run without them may rely on connections that they would refuse, so those stay open until
// the user asks, or runs down. Volumes do not count, or restoring one would open its project.

// isolation is what a run of up does about security groups.
type isolation struct {
	stale      []api.SecurityGroup // that the files no longer need, sorted by name
	bystanders []string            // services that this run leaves out, but whose groups it changes
}

func groupName(g api.SecurityGroup) string { return g.Name }

// generated reports whether up has created a group for the project's internal networks.
func (p *Project) generated(g api.SecurityGroup) bool {
	return g.Project == p.Name && compose.IsGeneratedGroup(p.Name, g.Name)
}

// chooseIsolation decides whether the files keep their generated groups, and reports the services
// that become isolated or open.
func (u *upRun) chooseIsolation(ctx context.Context) error {
	live, files := u.before, u.project
	wanted := strings.Join(slices.Sorted(maps.Values(files.Isolation.Isolated)), ", ")
	if u.Isolate && wanted == "" {
		live.note("no service of project %s has only networks with `internal: true`, so there is nothing to isolate", live.Name)
	}
	groups, err := u.client.SecurityGroups(ctx)
	switch old := errors.Is(err, cluster.ErrNotFound); {
	case old && (u.Isolate && wanted != "" || len(files.Files.SecurityGroups) > 0 && !compose.IsGeneratedGroup(live.Name, files.Files.SecurityGroups[0].Name)):
		return deploy.Unchanged(config.Errors{conflict("the controller is too old for security groups; ask an operator to upgrade the cluster")})
	case old:
		if files.LeaveOpen(); wanted != "" {
			live.note("internal networks do not isolate %s, because the controller is too old; after its upgrade, run `ciao compose up --isolate`", wanted)
		}
		return nil
	case err != nil:
		return err
	case wanted == "":
	case !u.Isolate && live.deployed() && !slices.ContainsFunc(groups, live.generated):
		files.LeaveOpen()
		live.note("project %s stays open, as it was deployed: internal networks do not isolate %s until you run `ciao compose up --isolate`", live.Name, wanted)
		live.Observer.Send(LeftOpen{})
	case files.Isolation.Problem != nil:
		return deploy.Unchanged(config.Errors{files.Isolation.Problem})
	}
	if err := deploy.Unchanged(u.surveyGroups(groups)); err != nil {
		return err
	}
	u.reportIsolation(groups)
	return nil
}

// deployed reports whether the project has services.
func (p *Project) deployed() bool {
	return slices.ContainsFunc(p.Services, func(s api.Service) bool { return s.State != api.ServiceDeleting })
}

func (p *Project) generatedGroups(s api.Service) []string {
	return where(p.Workloads[s.Workload].SecurityGroups, func(name string) bool { return compose.IsGeneratedGroup(p.Name, name) })
}

// surveyGroups finds the stale groups, and refuses to change those of other owners. A group that
// the user has declared is stale only with RemoveOrphans.
func (u *upRun) surveyGroups(groups []api.SecurityGroup) (problems config.Errors) {
	files := u.project.Files
	for _, g := range groups {
		switch n := slices.IndexFunc(files.SecurityGroups, func(wanted config.SecurityGroup) bool { return wanted.Name == g.Name }); {
		case n >= 0 && g.Project != files.SecurityGroups[n].Project && !u.TakeOver:
			problems = append(problems, files.InSecurityGroup(n, "", conflict(
				"security group %s exists, and does not belong to project %s; delete it, or replace its rules with --take-over", g.Name, files.Name)))
		case n < 0 && g.Project == files.Name && (u.RemoveOrphans || compose.IsGeneratedGroup(files.Name, g.Name)):
			u.isolation.stale = append(u.isolation.stale, g)
		}
	}
	sorting.Sort(u.isolation.stale, nouns.ByName(groupName))
	return problems
}

func (u *upRun) reportIsolation(groups []api.SecurityGroup) {
	var closed, opened []string
	for _, name := range slices.Sorted(maps.Keys(u.project.Isolation.Groups)) {
		s, exists := u.before.Service(name)
		joined := u.before.generatedGroups(s)
		was := slices.ContainsFunc(groups, func(g api.SecurityGroup) bool { return !g.Outbound.IsZero() && slices.Contains(joined, g.Name) })
		switch local, is := u.project.Isolation.Isolated[name]; {
		case is && !was && (exists || u.entryOf(name) >= 0 && u.task == nil):
			closed = append(closed, local)
		case was && !is:
			opened = append(opened, composeName(s))
		}
	}
	if len(closed) > 0 {
		u.before.note("isolating %s: a service whose networks are all internal reaches only the services on them", strings.Join(closed, ", "))
	}
	if len(opened) > 0 {
		u.before.warn("opening %s: a service with a network that is not internal can reach the outside, and other services can reach it", strings.Join(opened, ", "))
		if len(u.project.Isolation.Isolated) == 0 && u.task == nil {
			u.before.note("to isolate project %s again later, restore its internal networks and run `ciao compose up --isolate`", u.before.Name)
		}
	}
}

// planBystanders finds the services that this run leaves out, and whose networks have changed. They
// must follow at once, or they would stay open or lose their peers. That restarts nothing.
func (u *upRun) planBystanders(ctx context.Context) error {
	var names []string
	for _, s := range u.before.Services {
		wanted, declared := u.project.Isolation.Groups[s.Name]
		if !declared || u.updates(s) || s.State == api.ServiceDeleting || slices.Equal(u.before.generatedGroups(s), wanted) {
			continue
		}
		put, err := withWorkload(s, u.before.Workloads[s.Workload])
		if err != nil {
			return err
		}
		plan, err := u.client.Plan(ctx, api.PlanRequest{Services: []api.PlannedService{{Name: s.Name, PutService: put}}})
		if err != nil {
			return &deploy.UnchangedError{Err: err}
		}
		if len(plan.Refusals) > 0 || slices.ContainsFunc(plan.Services, func(step api.PlanStep) bool { return step.Effect != cluster.EffectNone }) {
			return deploy.Unchanged(config.Errors{conflict(
				"the networks of %s have changed, and it does not run its latest version; run `ciao compose up %[1]s` with this one", composeName(s))})
		}
		u.isolation.bystanders, names = append(u.isolation.bystanders, s.Name), append(names, composeName(s))
	}
	if len(names) > 0 {
		u.before.note("the change of networks also applies to %s, without a restart", strings.Join(names, ", "))
	}
	return nil
}

func (u *upRun) regroupBystanders(ctx context.Context) error {
	for _, name := range u.isolation.bystanders {
		s, _ := u.before.Service(name)
		w := u.before.Workloads[s.Workload]
		own := where(w.SecurityGroups, func(group string) bool { return !compose.IsGeneratedGroup(u.before.Name, group) })
		w.SecurityGroups = append(own, u.project.Isolation.Groups[name]...)
		if _, err := u.before.adjust(ctx, s, w); err != nil {
			return fmt.Errorf("change the security groups of %s: %w", composeName(s), err)
		}
	}
	return nil
}

// removeSecurityGroups deletes the project's unused groups. It comes last, because the generated
// ones stay with any service that is left.
func (t *Teardown) removeSecurityGroups(ctx context.Context) error {
	if t.options.Partial {
		return nil
	}
	groups, err := t.Client.SecurityGroups(ctx)
	if groups = where(groups, func(g api.SecurityGroup) bool { return g.Project == t.Name }); len(groups) == 0 {
		return unlessGone(err) // an older controller has none
	}
	now, err := t.Reread(ctx)
	if err != nil {
		return err
	}
	if now.deployed() {
		groups = slices.DeleteFunc(groups, t.generated)
	}
	_, err = deploy.DeleteSecurityGroups(ctx, t.Client, groups)
	return err
}

// memberDeparture bounds the wait for the instances of updated services to leave stale groups.
const memberDeparture = 3 * time.Second

// collectGroups deletes the stale groups. One that an orphan, a one-off container or an unfinished
// update still uses stays until a later up or down. So do all after a run, which must not make the
// project forget that it is isolated.
func (u *upRun) collectGroups(ctx context.Context) (err error) {
	if u.task != nil {
		return nil
	}
	left, stale := u.isolation.stale, namesOf(u.isolation.stale, groupName)
	leaving := slices.ContainsFunc(u.before.Services, func(s api.Service) bool {
		_, declared := u.project.Isolation.Groups[s.Name]
		return declared && slices.ContainsFunc(u.before.generatedGroups(s), func(name string) bool { return slices.Contains(stale, name) })
	})
	for began := time.Now(); err == nil; err = wait.Sleep(ctx, memberDeparture/30) {
		left, err = deploy.DeleteSecurityGroups(ctx, u.client, left)
		if err != nil || len(left) == 0 || !leaving || time.Since(began) > memberDeparture {
			break
		}
	}
	return err
}
