package web

import (
	"cmp"
	"fmt"
	"net/url"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/web/internal/diff"
	"github.com/ciaocloud/ciao/cluster/web/internal/specform"
)

// serviceEdit is the data of service-edit.html. One form edits, reviews and applies, so what is
// applied is always what its fields say.
type serviceEdit struct {
	Service api.Service
	Tag     string   // of the service that the fields are based on
	Current revision // likewise
	Fields  specform.Form

	Stale   bool       // the submitted form was based on another state
	Theirs  *diff.Diff // the changes since then, which Fields include; nil if they are unknown
	Review  *review
	Same    bool     // the submitted form changes nothing
	Sharers []string // the other services and jobs of its workload
	Public  bool     // its workload is public, so it gets a private copy

	typed url.Values
}

// readEdit reads the service. If that has changed since the form was opened, the user's changes are
// moved onto its present state.
func (r *request) readEdit() (e serviceEdit, err error) {
	if err := cmp.Or(r.need("put-service"), r.need("plan")); err != nil {
		return e, err
	}
	// The tag is read first: if the revisions are newer, it fails the edit, and hides no change.
	if e.Service, e.Tag, err = r.Client.ServiceWithTag(r.Context(), r.PathValue("ref")); err != nil {
		return e, err
	}
	all, err := r.revisionsOf(e.Service)
	if err != nil {
		return e, err
	}
	e.Current, e.typed = all.current(), r.PostForm // never the query, which the author of a link chooses
	e.Stale = len(e.typed) > 0 && e.typed.Get("tag") != e.Tag
	if base, kept := all.numbered(e.typed.Get("revision")); e.Stale && kept && e.typed.Get("service") == e.Service.ID {
		e.Theirs, e.typed = new(diff.Lines(base.Definition, e.Current.Definition)), specform.Rebase(e.typed, base.recipe, e.Current.recipe)
	}
	return e, nil
}

func (e serviceEdit) page(r *request) (page, error) {
	fields, err := r.specFields(e.Current.recipe, e.typed)
	e.Fields = fields
	command := r.command("apply", "-f", "MANIFEST")
	if project := e.Service.Labels[api.ComposeLabel]; project != "" {
		command = r.command("compose", "-p", project, "up", "-d")
	}
	p := servicePages.itemForm(r, "edit", e.Service, command, e)
	p.template, p.Assets = "service-edit.html", append([]string{"fields.css"}, revisionAssets...)
	p.watch = nil // an update would change Tag beneath the fields
	return p, err
}

// editServiceForm also draws a refused form. It has its review if only the consent was missing.
func editServiceForm(r *request) (page, error) {
	e, err := r.readEdit()
	if err != nil {
		return page{}, err
	}
	if r.refusal != nil && !e.Stale && r.PostForm.Has("reviewed") {
		_, _ = e.plan(r) // r.Problem has any error
	}
	return e.page(r)
}

// plan fills in Review, and returns the request. It sets Same instead if nothing was edited.
func (e *serviceEdit) plan(r *request) (put api.PutService, err error) {
	recipe := e.Current.recipe
	if err := specform.Apply(e.typed, &recipe); err != nil {
		return put, err
	}
	definition, err := definitionOf(recipe)
	if e.Same = definition == e.Current.Definition; err != nil || e.Same {
		return put, err
	}
	if err := e.findSharers(r); err != nil {
		return put, err
	}
	if e.Public { // a private one of the same name would hide it from the whole tenant
		recipe.Name = r.freeWorkloadName(recipe.Name)
	}
	put = api.PutService{Workload: recipe.Name, Recipe: &recipe, Amend: true, Force: true}
	plan, err := r.planOne(api.PlanRequest{Services: []api.PlannedService{{Name: e.Service.ID, IfMatch: e.Tag, PutService: put}}})
	if err != nil {
		return put, err
	}
	if e.Same = plan.Services[0].Result == api.PutUnchanged; !e.Same { // it may only have spelled out a default
		e.Review, err = newReview(e.Service, e.Tag, e.Current, recipe, plan.Services[0].Applied, plan)
	}
	put.Force = false
	return put, err
}

func (e *serviceEdit) findSharers(r *request) error {
	stored, err := r.Client.Workload(r.Context(), e.Current.Workload.ID)
	if e.Public = stored.Visibility == cluster.Public; err != nil || e.Public {
		return err
	}
	services, err := r.Client.Services(r.Context())
	if err != nil {
		return err
	}
	for _, other := range services {
		if other.Workload == stored.Name && other.ID != e.Service.ID {
			e.Sharers = append(e.Sharers, "service "+other.Name)
		}
	}
	jobs, err := r.Client.Jobs(r.Context())
	for _, job := range jobs {
		if job.Workload == stored.Name {
			e.Sharers = append(e.Sharers, "job "+job.Name)
		}
	}
	return err
}

func editService(r *request) (outcome, error) {
	e, err := r.readEdit()
	if err != nil {
		return outcome{}, err
	}
	changed := fmt.Errorf("%w: %s has changed since you opened this form, so nothing was done; review your edit again", cluster.ErrConflict, e.Service.Name)
	if e.Stale {
		return outcome{}, changed
	}
	put, err := e.plan(r)
	if err == nil && (e.Review == nil || r.PostForm.Get("reviewed") != e.Review.Digest) {
		p, err := e.page(r)
		return outcome{show: &p}, err
	}
	if err == nil {
		put.Force, err = e.Review.force(r)
	}
	var applied api.Applied
	if err == nil {
		applied, err = r.Client.IfUnchanged(e.Tag).PutService(r.Context(), e.Service.ID, put)
	}
	if cluster.CauseOf(err) == cluster.CauseChanged {
		err = changed
	}
	return servicePages.done(r, e.Service, fmt.Sprintf("is being updated to revision %d", applied.Revision)), err
}
