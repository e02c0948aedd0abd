package web

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/web/internal/draft"
	"github.com/ciaocloud/ciao/cluster/web/internal/operation"
	"github.com/ciaocloud/ciao/internal/wait"
)

// One form deploys a new project and edits a stored one. Each response has the whole form, below
// the plan or the refusals of what was sent. "Deploy" sends it once more with the plan's digest.

// deployments is what the server keeps for the pages of projects.
type deployments struct {
	operations operation.Set
	drafts     draft.Store[draft.Draft]
	stored     draft.Store[api.SourceFiles] // by versionTag; each read from the API is audited
	checks     shares
	sealer     draft.Sealer
}

// A check holds a whole upload in memory, and may parse for seconds.
var checkLimit = limit{2, 3, "plans in progress"}

// Seal returns the value of [draft.SealedField] for a form that must be sent again later, or "" if
// the form is too large for that.
func (s *Site) Seal(f draft.Form) string {
	if sealed := s.deploys.sealer.Seal(f); len(draft.SealedField+"="+sealed) <= MaxForm {
		return sealed
	}
	return ""
}

func (s *Site) deployRoutes() {
	for _, pattern := range []string{"/t/{tenant}/new/project", "/t/{tenant}/projects/{ref}/edit"} {
		s.page(pattern, deployForm)
		s.mux.Handle("POST "+pattern, s.handler(submitDeployment))
	}
}

func (r *request) owner() draft.Owner {
	return draft.Owner{Session: r.login.Key, User: r.Caller.Name, Tenant: r.Tenant.ID}
}

// An edit is the state of the form.
type edit struct {
	draft.Draft
	id      string           // of the draft
	stored  *api.SourceFiles // the current source of the project that the address names, if any
	options source.Options

	review   *source.Review  // nil unless the draft was checked
	mistakes []source.Remark // in the form itself
}

// openEdit finds the draft that a request continues, or else begins one.
func (r *request) openEdit() (*edit, error) {
	e := &edit{id: r.Value("draft")}
	if name := r.PathValue("ref"); name != "" {
		current, err := r.Client.Source(r.Context(), name)
		if err == nil && current.Stored {
			e.stored, err = r.storedFiles(current)
		}
		if err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return nil, err
		}
	}
	var found bool
	if e.Draft, found = r.site.deploys.drafts.Get(r.owner(), e.id); found && e.Project == r.PathValue("ref") {
		return e, nil
	}
	var base source.Source
	tag := r.Value("base")
	if files, found := r.site.deploys.stored.Get(r.owner(), tag); found && files.Name == r.PathValue("ref") {
		base = source.Of(files)
	} else if e.stored != nil {
		base, tag = source.Of(*e.stored), cmp.Or(tag, versionTag(e.stored.Source))
	}
	e.Draft = draft.Of(base)
	e.Project, e.BaseTag = r.PathValue("ref"), tag
	return e, nil
}

// versionTag identifies a version of a source. Versions begin anew after a project is forgotten.
func versionTag(s api.Source) string { return s.ID + "." + strconv.FormatUint(s.Version, 10) }

// overtaken reports whether somebody has deployed the project since the edit began.
func (e *edit) overtaken() bool { return e.stored != nil && e.BaseTag != versionTag(e.stored.Source) }

func (e *edit) accepted() bool {
	return e.review != nil && e.review.Digest != "" && len(e.mistakes) == 0 && !e.overtaken()
}

func deployForm(r *request) (page, error) {
	if err := r.need("put-source"); err != nil {
		return page{}, err
	}
	e, err := r.openEdit()
	if err != nil {
		return page{}, err
	}
	if e.Project != "" && len(e.Source.Files) == 0 {
		return page{redirect: r.Path("new", "project") + "?name=" + url.QueryEscape(e.Project)}, nil
	}
	e.Source.Name = cmp.Or(e.Source.Name, r.text("name"))
	return r.deployPage(e)
}

func submitDeployment(r *request) error {
	if err := r.need("put-source"); err != nil {
		return err
	}
	release, err := r.awaitCheck()
	if err != nil {
		return err
	}
	defer release()
	form, unread := r.readUploads()
	if unread != nil && len(form.Values) == 0 {
		return unread
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), actionTimeout)
	defer cancel()
	r.Request = r.WithContext(ctx)
	e, err := r.openEdit()
	if err != nil {
		return err
	}
	r.apply(e, form)
	if err = cmp.Or(unread, r.sameTenant(r.Value(tenantField))); err == nil {
		e.review, err = source.Check(ctx, r.Client, e.Source, e.options)
	}
	var kept source.Source
	if e.review != nil {
		kept = e.review.Kept
	}
	e.Draft = e.Show(kept)
	if err == nil && r.Value("deploy") != "" {
		var name string
		if name, err = r.startDeployment(e); name != "" {
			return r.show(http.StatusSeeOther, page{redirect: r.Path("projects", name, "progress")})
		}
	}
	return r.showEdit(e, err)
}

// awaitCheck waits for a turn, because a refusal at this point could not show the form again.
func (r *request) awaitCheck() (release func(), err error) {
	ctx, cancel := context.WithTimeout(r.Context(), formTimeout)
	defer cancel()
	for {
		release, err = r.site.deploys.checks.take(r.Caller.Name, r.share(), checkLimit)
		if err == nil || wait.Sleep(ctx, 100*time.Millisecond) != nil {
			return release, err
		}
	}
}

// readUploads reads a form with or without files into memory, and its fields into r.Form.
func (r *request) readUploads() (form draft.Form, err error) {
	if draft.IsMultipart(r.Request) {
		form, err = draft.ReadForm(r.Request, draft.FormLimits)
	} else if err = r.readForm(); err != nil {
		return form, err
	} else if form.Values = r.PostForm; form.Values.Has(draft.SealedField) {
		form, err = r.site.deploys.sealer.Open(form.Values.Get(draft.SealedField))
	}
	if err == nil && form.Excess != "" {
		err = fmt.Errorf("%w: with %.100q, the upload has more than %s or %d MiB, so none of it was added; choose fewer files, or use `ciao compose up`",
			cluster.ErrTooLarge, form.Excess, count(draft.FormLimits.Files, "file"), draft.FormLimits.FileBytes>>20)
	}
	r.Form, r.PostForm = form.Values, form.Values
	return form, err
}

// apply changes the draft and the options as the form says.
func (r *request) apply(e *edit, form draft.Form) {
	e.Draft, e.mistakes = e.Edit(form)
	e.Source.Name = cmp.Or(e.Project, r.text("name"))
	switch {
	case e.stored == nil: // it is new, or was forgotten meanwhile
		e.Source.BaseVersion = 0
	case r.Value("rebase") == versionTag(e.stored.Source):
		e.Draft = e.Rebase(source.Of(*e.stored))
		e.BaseTag = r.Value("rebase")
	}
	allows := func(name string) bool { return slices.Contains(r.Values("allow"), name) }
	e.options = source.Options{
		Force:    allows(string(source.ByForce)),
		TakeOver: allows(string(source.ByTakeOver)),
		Replace:  allows(string(source.ByReplace)),
		Isolate:  allows(allowIsolate),
		Prune:    allows(allowPrune),
	}
}

// showEdit saves a draft under a new id, so that a page that is sent twice has the same effect
// twice, and shows its form.
func (r *request) showEdit(e *edit, refusal error) error {
	drafts := &r.site.deploys.drafts
	drafts.Delete(r.owner(), e.Previous)
	e.Previous, e.id = e.id, rand.Text()
	drafts.Put(r.owner(), e.id, e.Draft, e.Size())
	status := http.StatusOK
	switch {
	case refusal != nil:
		r.Problem = r.problemOf(refusal)
		status = r.Problem.Status
	case e.overtaken():
		status = http.StatusConflict
	case !e.accepted():
		status = http.StatusUnprocessableEntity
	}
	p, err := r.deployPage(e)
	if err != nil {
		return err
	}
	return r.show(status, p)
}

// startDeployment starts the plan that the user has confirmed, and returns the name of its project.
// It returns neither that nor an error if the form has refusals to show.
func (r *request) startDeployment(e *edit) (name string, err error) {
	deploys, digest, owner, c := &r.site.deploys, r.Value("deploy"), r.owner(), r.Client
	id := fmt.Sprintf("%.64s", e.id)
	request := operation.Request{Tenant: r.Tenant.ID, Project: e.review.Name, Verb: "deploy", By: r.Caller.Name, Key: id + " " + digest}
	switch last := deploys.operations.Latest(r.Tenant.ID, request.Project); {
	case last != nil && last.Request == request && last.Err == nil: // a double click
		return request.Project, nil
	case !e.accepted():
		return "", nil
	case e.review.Digest != digest:
		return "", fmt.Errorf("%w: the form or the cluster has changed since the plan was shown, so nothing was deployed; check the new plan below",
			cluster.ErrConflict)
	}
	deploys.drafts.Put(owner, id, e.Draft, e.Size()) // in case it fails before the files are stored
	files, options, previous := e.Source, e.options, e.Previous
	err = deploys.operations.Start(r.Context(), request, func(ctx context.Context, observer deploy.Observer) error {
		_, err := source.Deploy(ctx, c, files, options, digest, observer)
		if err == nil {
			deploys.drafts.Delete(owner, id)
			deploys.drafts.Delete(owner, previous)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	return request.Project, nil
}

// draftOf returns the address of the form that a deployment came from, if the caller still has it.
func (r *request) draftOf(p *operation.Progress) string {
	id, _, _ := strings.Cut(p.Key, " ")
	switch d, found := r.site.deploys.drafts.Get(r.owner(), id); {
	case !found:
		return ""
	case d.Project == "":
		return r.Path("new", "project") + "?draft=" + url.QueryEscape(id)
	default:
		return r.Path("projects", d.Project, "edit") + "?draft=" + url.QueryEscape(id)
	}
}
