package web

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/web/internal/draft"
)

// deployData is the data of deploy.html.
type deployData struct {
	draft.Entries
	Draft, Base, Project string
	Name, Profiles       string

	Refusals, Notes []draft.Remark
	Warnings        []string
	Listings        []draft.Listing
	Choices         []permission
	Theirs          *theirEdit
	Plan            *planData
	Changes         []draft.Change // against the stored files
	Digest          string         // of a plan that can be deployed
}

// theirEdit is a deployment that somebody has made during an edit.
type theirEdit struct {
	api.Source
	Tag     string
	Known   bool // the server still has the version that the edit began with
	Changes []draft.Change
}

type planData struct {
	dataFate
	Steps     []deploy.Result // that change something
	Unchanged []string
	Omitted   int
	Reverts   []source.Revert
	Replaced  []string // services whose instances are replaced or deleted
}

// A permission is a checkbox for one of source.Options.
type permission struct {
	Name, Label string
	Ticked      bool
}

const (
	allowPrune   = "prune"
	allowIsolate = "isolate"
)

func (r *request) deployPage(e *edit) (page, error) {
	data := deployData{
		Entries:  e.Entries(),
		Draft:    e.id,
		Base:     e.BaseTag,
		Project:  e.Project,
		Name:     e.Source.Name,
		Profiles: strings.Join(e.Source.Profiles, ", "),
	}
	p := page{
		template: "deploy.html",
		Title:    "Deploy a project",
		Section:  "projects",
		Crumbs:   projectPages.crumbs(r),
		Assets:   []string{"deploy.css", "diff.css"},
		Command:  r.deployCommand(e),
		Data:     &data,
	}
	if e.Project != "" {
		p.Title, p.Crumbs = "Edit "+e.Project, append(p.Crumbs, link{Title: e.Project, Path: r.Path("projects", e.Project)})
	}
	review := cmp.Or(e.review, &source.Review{})
	if e.overtaken() {
		theirs := source.Of(*e.stored)
		data.Theirs = &theirEdit{Source: e.stored.Source, Tag: versionTag(e.stored.Source), Changes: draft.Compare(e.Base, theirs)}
		data.Theirs.Known = len(data.Theirs.Changes) > 0 || e.Base.BaseVersion != theirs.BaseVersion
		if review = (&source.Review{}); !data.Theirs.Known {
			data.Changes = draft.Compare(theirs, e.Public())
		}
	}
	if e.review != nil || len(e.mistakes) > 0 {
		data.Listings, data.Refusals, data.Notes = e.List(slices.Concat(e.mistakes, review.Refusals), review.Notes)
	}
	data.Choices, data.Warnings = permissions(review, e.options), review.Warnings
	if e.accepted() {
		p.Title, data.Digest = "Plan for "+review.Name, review.Digest
	}
	if len(review.Steps) > 0 || e.accepted() {
		var err error
		if data.Plan, err = r.planOf(review); err != nil {
			return p, err
		}
	}
	if review.Stored != nil && review.Stored.Stored && len(review.Kept.Files) > 0 {
		stored, err := r.storedFiles(*review.Stored)
		if err != nil {
			return p, err
		}
		data.Changes = draft.Compare(source.Of(*stored), review.Kept)
	}
	return p, nil
}

// permissions returns the options that are set, or that the review asks for.
func permissions(review *source.Review, o source.Options) (offered []permission) {
	add := func(name string, ticked, needed bool, label string) {
		if ticked || needed || slices.ContainsFunc(review.Refusals, func(r source.Remark) bool { return string(r.Override) == name }) {
			offered = append(offered, permission{name, label, ticked})
		}
	}
	add(string(source.ByReplace), o.Replace, false, "Replace the existing project of this name")
	add(string(source.ByTakeOver), o.TakeOver, false, "Take over services and volumes of other projects")
	add(string(source.ByForce), o.Force, false, "Force changes that discard, hide or detach data")
	add(allowIsolate, o.Isolate, review.Open, "Isolate the services whose networks are all internal, from now on")
	orphans := strings.Join(abridged(review.Orphans), ", ")
	add(allowPrune, o.Prune, orphans != "", strings.TrimSuffix("Remove orphans, which are no longer in the files: "+orphans, ": "))
	return offered
}

func (r *request) planOf(review *source.Review) (*planData, error) {
	plan := &planData{Reverts: review.Reverts}
	var doomed []api.Instance
	var losses []string
	for _, step := range review.Steps {
		losses = append(losses, mapped(step.Step.Notes, func(note string) string { return step.Name + ": " + note })...)
		owner := func(s deploy.Result) bool { return s.Name == step.Name && (s.Kind == "service" || s.Kind == "job") }
		switch {
		case step.Kind == "workload" && slices.ContainsFunc(review.Steps, owner): // that step has its changes
		case step.Result == string(api.PutUnchanged):
			plan.Unchanged = append(plan.Unchanged, step.Kind+" "+step.Name)
		case len(plan.Steps) < 10*pageSize:
			plan.Steps = append(plan.Steps, step)
		default:
			plan.Omitted++
		}
		deleted := step.Kind == "service" && step.Result == string(api.PlanDeleted)
		if deleted || step.Effect == cluster.EffectReplace {
			plan.Replaced = append(plan.Replaced, step.Name)
		}
		if deleted {
			members, err := r.Client.Instances(r.Context(), client.InstanceFilter{Service: step.Name})
			if err != nil {
				return nil, err
			}
			doomed = append(doomed, members...)
		}
	}
	var err error
	if len(doomed) > 0 {
		plan.dataFate, err = r.dataOfDeletion(doomed)
	}
	plan.Lost, plan.Unchanged = append(losses, plan.Lost...), abridged(plan.Unchanged)
	return plan, err
}

// deployCommand returns the command that deploys the same files from their directory.
func (r *request) deployCommand(e *edit) string {
	format := cluster.SourceCompose
	if e.review != nil {
		format = e.review.Format
	} else if e.stored != nil {
		format = e.stored.Format
	}
	words, prune := append([]string{"compose"}, flags("-p", argument(e.Source.Name, ""))...), "--remove-orphans"
	for _, profile := range e.Source.Profiles {
		words = append(words, "--profile", profile)
	}
	if words = append(words, "up"); format == cluster.SourceManifest && len(e.Source.Files) > 0 {
		words, prune = []string{"apply", "-f", e.Source.Files[0].Name}, "--prune"
	}
	if e.options.Force {
		words = append(words, "--force")
	}
	if e.options.TakeOver {
		words = append(words, "--take-over")
	}
	if e.options.Isolate && format == cluster.SourceCompose {
		words = append(words, "--isolate")
	}
	if e.options.Prune {
		words = append(words, prune)
	}
	return r.command(words...)
}
