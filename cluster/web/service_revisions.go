package web

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/web/internal/diff"
)

var revisionAssets = []string{"diff.css", "service.css"}

// revision is a revision with its workload as a request and as a file.
type revision struct {
	api.ServiceRevision
	Definition string
	recipe     api.CreateWorkload
}

// revisions are those that a service keeps, oldest first. They include the current one.
type revisions []revision

func (r *request) revisionsOf(s api.Service) (all revisions, err error) {
	listed, err := r.Client.ServiceRevisions(r.Context(), s.ID)
	all = make(revisions, len(listed))
	for k := 0; k < len(listed) && err == nil; k++ {
		all[k].ServiceRevision = listed[k]
		if all[k].recipe, err = deploy.RecipeOf(listed[k].Workload); err == nil {
			all[k].Definition, err = definitionOf(all[k].recipe)
		}
	}
	return all, err
}

func (all revisions) find(match func(revision) bool) (revision, bool) {
	if at := slices.IndexFunc(all, match); at >= 0 {
		return all[at], true
	}
	return revision{}, false
}

func (all revisions) current() revision {
	found, _ := all.find(func(r revision) bool { return r.State == api.RevisionCurrent })
	return found
}

func (all revisions) numbered(number string) (revision, bool) {
	return all.find(func(r revision) bool { return strconv.FormatUint(r.Revision, 10) == number })
}

type revisionRow struct {
	revision
	Before                  uint64 // number of the revision before it in the list
	FromBefore, FromCurrent diff.Diff
	Instances               int // that run it
}

func serviceRevisions(r *request) (page, error) {
	return r.serviceTab("revisions", func(s api.Service, head serviceHead, p *page) (any, error) {
		all, err := r.revisionsOf(s)
		if err != nil {
			return nil, err
		}
		members, err := r.Client.Instances(r.Context(), servicePages.untyped.hooks.members(s))
		running := map[uint64]int{}
		for _, i := range members {
			running[i.Revision]++
		}
		var rows []revisionRow
		for k, one := range slices.Backward(all) {
			row := revisionRow{revision: one, FromCurrent: diff.Lines(all.current().Definition, one.Definition), Instances: running[one.Revision]}
			if k > 0 {
				row.Before, row.FromBefore = all[k-1].Revision, diff.Lines(all[k-1].Definition, one.Definition)
			}
			rows = append(rows, row)
		}
		p.Command, p.Assets = r.command("list", "revisions", s.Name), revisionAssets
		return struct {
			serviceHead
			Revisions []revisionRow
		}{head, rows}, err
	})
}

// Diverged returns the first services of a workload whose current revision differs from it, as
// after a rollback. It is for workload.html, which is useful without them.
func (r *request) Diverged(w api.Workload) (found []api.Service) {
	const most = 10
	recipe, _ := deploy.RecipeOf(w)
	definition, _ := definitionOf(recipe)
	services, _ := r.Client.Services(r.Context())
	services = slices.DeleteFunc(services, func(s api.Service) bool { return s.Workload != w.Name || s.Tenant != w.Tenant })
	for _, s := range services[:min(len(services), most)] {
		all, err := r.revisionsOf(s)
		current := all.current()
		current.recipe.OnExit = recipe.OnExit // a service restarts its instances by default
		if runs, _ := definitionOf(current.recipe); err == nil && current.Workload.ID == w.ID && runs != definition {
			found = append(found, s)
		}
	}
	return found
}

// review is what a change of a service would do, for the template "service-review".
type review struct {
	api.Applied // planned with force, so Notes are the losses that need it
	Service     api.Service
	Workload    api.CreateWorkload // afterwards
	Diff        diff.Diff
	Ephemeral   []string // paths of the volumes that are deleted with their instances
	Exposure    []string // newly published ports and lost protections
	// Digest identifies what the user has seen, so that a consent covers nothing else.
	Digest string
}

func newReview(s api.Service, tag string, from revision, to api.CreateWorkload, planned api.Applied, plan api.Plan) (*review, error) {
	definition, err := definitionOf(to)
	if err != nil {
		return nil, err
	}
	seen, err := json.Marshal([]any{tag, definition, planned.Effect, planned.Notes})
	digest := sha256.Sum256(seen)
	v := &review{Applied: planned, Service: s, Workload: to, Diff: diff.Lines(from.Definition, definition), Digest: hex.EncodeToString(digest[:16])}
	v.Exposure = slices.Concat(plan.Notes, plan.Warnings)
	for _, volume := range from.recipe.Volumes {
		if volume.Ephemeral && !volume.ReadOnly && planned.Effect == cluster.EffectReplace {
			v.Ephemeral = append(v.Ephemeral, cmp.Or(volume.Target, "a disk"))
		}
	}
	return v, err
}

// force reports whether the change is to be forced. It refuses one that needs that, unless the user
// has accepted these very losses.
func (v *review) force(r *request) (bool, error) {
	if len(v.Notes) > 0 && r.PostForm.Get("force") != v.Digest {
		return false, fmt.Errorf("%w: this change loses data, so nothing was done; read the list below, and tick the box to accept it", cluster.ErrConflict)
	}
	return len(v.Notes) > 0, nil
}

// planOne returns the plan of a request with one part, or its refusal.
func (r *request) planOne(request api.PlanRequest) (api.Plan, error) {
	plan, err := r.Client.Plan(r.Context(), request)
	if err == nil && len(plan.Refusals) > 0 {
		err = &plan.Refusals[0].Problem
	}
	return plan, err
}

// rollback is the data of service-rollback.html.
type rollback struct {
	Service api.Service
	Target  revision
	Review  *review // nil if it is refused
	Refusal string
	tag     string
}

// planRollback plans the rollback to the revision that the field "to" names, or the previous one.
func (r *request) planRollback() (b rollback, err error) {
	if err := cmp.Or(r.need("rollback-service-to"), r.need("plan")); err != nil {
		return b, err
	}
	if b.Service, b.tag, err = r.Client.ServiceWithTag(r.Context(), r.PathValue("ref")); err != nil {
		return b, err
	}
	all, err := r.revisionsOf(b.Service)
	if err != nil {
		return b, err
	}
	var kept bool
	if b.Target, kept = all.numbered(r.text("to", strconv.FormatUint(b.Service.Previous, 10))); !kept {
		b.Refusal = b.Service.Name + " keeps no such revision; choose one from its list"
		return b, nil
	}
	wanted := api.PlannedRollback{Service: b.Service.ID, Revision: b.Target.Revision, IfMatch: b.tag, Force: true}
	plan, err := r.planOne(api.PlanRequest{Rollbacks: []api.PlannedRollback{wanted}})
	if len(plan.Refusals) > 0 {
		b.Refusal = r.problemOf(err).Detail
		return b, nil
	} else if err != nil {
		return b, err
	}
	b.Review, err = newReview(b.Service, b.tag, all.current(), b.Target.recipe, plan.Rollbacks[0], plan)
	return b, err
}

// rollBackForm is not live, so that the question does not change while the user reads it.
func rollBackForm(r *request) (page, error) {
	b, err := r.planRollback()
	words := []string{"rollback", "service", b.Service.Name}
	if b.Target.Revision != 0 {
		words = append(words, "--to", strconv.FormatUint(b.Target.Revision, 10))
	}
	if b.Review != nil && len(b.Review.Notes) > 0 {
		words = append(words, "--force")
	}
	p := servicePages.itemForm(r, "rollback", b.Service, r.command(words...), b)
	p.template, p.Title, p.Assets, p.watch = "service-rollback.html", "Roll back "+b.Service.Name, revisionAssets, nil
	return p, err
}

func rollBackService(r *request) (outcome, error) {
	b, err := r.planRollback()
	if err != nil {
		return outcome{}, err
	}
	if b.Review == nil || r.PostForm.Get("reviewed") != b.Review.Digest {
		return outcome{}, fmt.Errorf("%w: %s has changed since the question was asked, so nothing was done; read it again", cluster.ErrConflict, b.Service.Name)
	}
	force, err := b.Review.force(r)
	if err != nil {
		return outcome{}, err
	}
	s, err := r.Client.IfUnchanged(b.tag).RollBackServiceTo(r.Context(), b.Service.ID, b.Target.Revision, force)
	return servicePages.done(r, s, fmt.Sprintf("is being rolled back to revision %d", b.Target.Revision)), err
}
