package web

import (
	"context"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/web/internal/draft"
	"github.com/ciaocloud/ciao/cluster/web/internal/operation"
)

// rollbackData is the data of project-rollback.html.
type rollbackData struct {
	*source.Rollback
	Plan          *planData // nil if a refusal has left no steps
	Changes       []draft.Change
	Force, Forced bool // the checkbox is offered, and ticked
	Outdated      bool // the user has confirmed another plan
}

// rollBackProject shows the plan of a rollback, and starts it if the form has that plan's digest.
func rollBackProject(r *request) (outcome, error) {
	if err := r.need("put-source"); err != nil {
		return outcome{}, err
	}
	release, err := r.awaitCheck()
	if err != nil {
		return outcome{}, err
	}
	defer release()
	current, err := r.Client.Source(r.Context(), r.PathValue("ref"))
	if err != nil {
		return outcome{}, err
	}
	operations, digest := &r.site.deploys.operations, r.Value("digest")
	request := operation.Request{Tenant: r.Tenant.ID, Project: current.Name, Verb: "roll back", By: r.Caller.Name, Key: digest}
	progress := outcome{to: r.Path("projects", current.Name, "progress")}
	if last := operations.Latest(r.Tenant.ID, current.Name); last != nil && last.Request == request && last.Err == nil { // a double click
		return progress, nil
	}
	version, err := strconv.ParseUint(r.Value("version"), 10, 64)
	if err != nil && r.Value("version") != "" {
		return outcome{}, invalid("choose one of the listed versions")
	}
	forced := r.Value("force") != ""
	rollback, err := source.CheckRollback(r.Context(), r.Client, current.Name, version, source.Options{Force: forced})
	switch {
	case err != nil:
		return outcome{}, err
	case digest == "" || digest != rollback.Digest:
		return r.showRollback(rollbackData{Rollback: rollback, Forced: forced, Outdated: digest != ""})
	}
	return progress, operations.Start(r.Context(), request, func(ctx context.Context, observer deploy.Observer) error {
		_, err := rollback.Run(ctx, observer)
		return err
	})
}

func (r *request) showRollback(data rollbackData) (_ outcome, err error) {
	data.Force = data.Forced || slices.ContainsFunc(data.Refusals, func(refusal source.Remark) bool { return refusal.Override == source.ByForce })
	if len(data.Steps) > 0 || data.Digest != "" {
		if data.Plan, err = r.planOf(data.Review); err != nil {
			return outcome{}, err
		}
	}
	if data.Stored != nil && data.Stored.Stored {
		stored, err := r.storedFiles(*data.Stored)
		if err != nil {
			return outcome{}, err
		}
		data.Changes = draft.Compare(source.Of(*stored), data.Source)
	}
	words := []string{"compose", "-p", data.Name, "rollback", "--to", strconv.FormatUint(data.To.Version, 10)}
	if data.Forced {
		words = append(words, "--force")
	}
	return outcome{show: &page{
		template: "project-rollback.html",
		Title:    "Roll back " + data.Name,
		Section:  "projects",
		Crumbs:   append(projectPages.crumbs(r), link{Title: data.Name, Path: r.Path("projects", data.Name)}),
		Assets:   []string{"deploy.css", "diff.css"},
		Command:  r.command(words...),
		Data:     data,
	}}, nil
}
