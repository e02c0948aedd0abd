package web

import (
	"errors"
	"fmt"
	"mime"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/draft"
)

// projectSource is what a project's page says about its files.
type projectSource struct {
	api.Source
	Drift api.SourceDrift

	// Viewers get none of these.
	Reason   string
	Listings []draft.Listing
	Others   []draft.Entry
}

func (r *request) sourceOf(p nouns.Project) (*projectSource, error) {
	if p.Source == nil {
		return nil, nil
	}
	drift, err := r.Client.SourceDrift(r.Context(), p.Source.ID)
	if err != nil || !r.May("get-source-files") {
		return &projectSource{Source: *p.Source, Drift: drift}, err
	}
	stored, err := r.storedFiles(*p.Source)
	if err != nil {
		return nil, err
	}
	files := draft.Of(source.Of(*stored))
	entries := files.Entries()
	shown := &projectSource{Source: stored.Source, Drift: drift, Reason: stored.Reason, Others: entries.Others}
	if entries.Env.Name != "" {
		shown.Others = append([]draft.Entry{entries.Env}, shown.Others...)
	}
	shown.Listings, _, _ = files.List(nil, nil)
	return shown, nil
}

// storedFiles returns the files of a source, or of a later version. A live page must not read them
// at each drawing, because that would fill the audit log.
func (r *request) storedFiles(current api.Source) (*api.SourceFiles, error) {
	cache := &r.site.deploys.stored
	files, found := cache.Get(r.owner(), versionTag(current))
	if found && (files.State == current.State || current.State.Running() || current.State == cluster.SourceDeployed) { // no new reason
		files.Source = current
		return &files, nil
	}
	files, err := r.Client.SourceFiles(r.Context(), current.ID)
	if err != nil {
		return nil, err
	}
	cache.Put(r.owner(), versionTag(files.Source), files, files.Content.Size())
	return &files, nil
}

func downloadProject(r *request) error {
	stored, err := r.Client.SourceFiles(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if !stored.Stored {
		return fmt.Errorf("%w: the files of project %s were too large to store", cluster.ErrNotFound, stored.Name)
	}
	archive, err := draft.Zip(source.Of(stored), stored.Changed)
	if err != nil {
		return err
	}
	r.w.Header().Set("Content-Type", "application/zip")
	r.w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": stored.Name + ".zip"}))
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(formTimeout)) // a test's recorder has none
	_, _ = r.w.Write(archive)                                                         // a browser that has gone cannot be told
	return nil
}

func forgetProject(r *request) (outcome, error) {
	if err := r.need("delete-source"); err != nil {
		return outcome{}, err
	}
	p, err := projectPages.get(r)
	switch {
	case err != nil:
		return outcome{}, err
	case p.Source == nil:
		return outcome{}, fmt.Errorf("%w: project %s has no stored files", cluster.ErrNotFound, p.Name)
	case !r.confirmed():
		return r.confirmForgetting(p)
	case r.Value("version") != versionTag(*p.Source):
		return outcome{}, fmt.Errorf("%w: %s has deployed the project since you were asked, so its files were kept", cluster.ErrConflict, p.Source.Author)
	}
	if err := r.Client.DeleteSource(r.Context(), p.Source.ID); err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return outcome{}, err
	}
	return outcome{to: r.Path("projects"), notice: "The files of project " + p.Name + " were deleted."}, nil
}

func (r *request) confirmForgetting(p nouns.Project) (outcome, error) {
	c := confirmation{
		Title:   "Forget project " + p.Name + "?",
		Text:    "Its stored files are deleted, so it cannot be edited or deployed again without them. Nothing else changes, and its secrets stay.",
		Button:  "Forget project",
		Cancel:  r.Path("projects", p.Name),
		Command: r.command("delete", "source", p.Name),
	}
	if c.Lost = []string{"the stored copy of its files"}; p.Source.Uploaded {
		c.Lost[0] += "; they were written in the web UI, so download them first if this is the only one"
	}
	if p.Source.Earlier > 0 {
		c.Lost = append(c.Lost, count(p.Source.Earlier, "earlier version"))
	}
	for _, v := range p.Volumes {
		c.Kept = append(c.Kept, "the "+describeVolume(v))
	}
	if c.Kept = abridged(c.Kept); len(p.Services)+len(p.Jobs)+len(p.Volumes) > 0 {
		c.Text += " The project stays in the list for as long as it has services, jobs or volumes."
	}
	r.PostForm.Set("version", versionTag(*p.Source))
	return r.confirm(c)
}
