package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
)

// earlier is the version that a rollback deploys again.
type earlier struct {
	api.SourceVersion
	content cluster.SourceContent
}

// Rollback is a checked deployment of an earlier version. It is stored as a new version, and
// deletes the services that the earlier files lack.
type Rollback struct {
	*Review
	Versions []api.SourceVersion // newest first, beginning with the current one
	To       api.SourceVersion
	Source   Source // the files of To

	client  *client.Client
	options Options
}

// Versions is [client.Client.SourceVersions], and explains a project without a source.
func Versions(ctx context.Context, c *client.Client, name string) ([]api.SourceVersion, error) {
	versions, err := c.SourceVersions(ctx, name)
	if errors.Is(err, cluster.ErrNotFound) || err == nil && len(versions) == 0 {
		return nil, fmt.Errorf("%w: project %s has no stored versions; `ciao list sources` shows the projects that have some", cluster.ErrNotFound, name)
	}
	return versions, err
}

// defaultVersion returns the index of the version that a rollback chooses, or 0 if there is none.
// After a failure that is the last deployed one, even if it has the same files.
func defaultVersion(versions []api.SourceVersion) int {
	if len(versions) > 1 && versions[0].State != cluster.SourceDeployed {
		return 1
	}
	return max(0, slices.IndexFunc(versions, func(v api.SourceVersion) bool { return !v.Current }))
}

// CheckRollback is [Check] for a return to an earlier version, or to the default one for 0.
func CheckRollback(ctx context.Context, c *client.Client, name string, version uint64, o Options) (*Rollback, error) {
	versions, err := Versions(ctx, c, name)
	if err != nil {
		return nil, err
	}
	at := defaultVersion(versions)
	if version > 0 {
		at = slices.IndexFunc(versions, func(v api.SourceVersion) bool { return v.Version == version })
	}
	switch list := "`ciao compose -p " + name + " rollback --list`"; {
	case at < 0:
		return nil, fmt.Errorf("%w: project %s does not keep version %d; %s shows the versions that it has", cluster.ErrNotFound, name, version, list)
	case at == 0 && version > 0:
		return nil, fmt.Errorf("%w: version %d is the current one of project %s; %s shows the earlier ones", cluster.ErrConflict, version, name, list)
	case at == 0:
		return nil, fmt.Errorf("%w: project %s keeps no earlier version that differs from the current one; correct its files, and deploy them", cluster.ErrNotFound, name)
	}
	o.Prune = true
	r := &Rollback{Versions: versions, To: versions[at], client: c, options: o}
	files, err := c.SourceVersionFiles(ctx, name, r.To.Version)
	switch {
	case err != nil:
		return nil, err
	case !files.Stored:
		return nil, fmt.Errorf("%w: version %d of project %s was encrypted under another CA's key; deploy its files from your own copy", cluster.ErrConflict, r.To.Version, name)
	}
	r.Source = Of(files)
	r.Source.BaseVersion, r.Source.earlier = versions[0].Version, &earlier{r.To, files.Content}
	if r.Review, err = Check(ctx, c, r.Source, o); err != nil {
		return nil, err
	}
	if current := versions[0]; current.Uploaded && !r.To.Current {
		fate := "are kept only as an earlier version, which later deployments push out"
		if current.State != cluster.SourceDeployed {
			fate = "are deleted, because their deployment has not succeeded"
		}
		r.Warnings = append(r.Warnings, fmt.Sprintf("the files of version %d were written in the web UI, and %s; "+
			"if you need them, first download them from the project's page, or print them with `ciao source %s`", current.Version, fate, name))
	}
	return r, nil
}

// Err returns the refusals as one [deploy.UnchangedError], or nil if there are none.
func (r *Rollback) Err() error {
	var problems config.Errors
	for _, refusal := range r.Refusals {
		problems = append(problems, fmt.Errorf("%w: %s", cluster.ErrConflict, refusal))
	}
	return deploy.Unchanged(problems)
}

// Run is [Deploy] for the reviewed plan. It does not repeat the notes and warnings of the review.
func (r *Rollback) Run(ctx context.Context, observer deploy.Observer) ([]project.ServiceOutcome, error) {
	return Deploy(ctx, r.client, r.Source, r.options, r.Digest, func(event deploy.Event) {
		if !r.has(event) {
			observer.Send(event)
		}
	})
}

// has reports whether an event is one of the review's notes or warnings.
func (r *Review) has(event deploy.Event) bool {
	if warning, ok := event.(deploy.Warning); ok {
		return slices.Contains(r.Warnings, warning.Text)
	}
	note, ok := noteOf(event)
	ofStep := func(step deploy.Result) bool { return slices.Contains(step.Step.Notes, note.Text) }
	return ok && (slices.Contains(r.Notes, note) || slices.ContainsFunc(r.Steps, ofStep))
}

// offerRollback adds the command that undoes a failed up to its error, if there is one.
func offerRollback(ctx context.Context, p *project.Project, failure error) error {
	versions, _ := p.Client.SourceVersions(ctx, p.Name) // the failure matters more
	at := defaultVersion(versions)
	if at == 0 || versions[at].Current && !runsOtherImages(ctx, p, versions[at]) {
		return failure
	}
	command := fmt.Sprint("ciao compose rollback --to ", versions[at].Version)
	if p.Pinned {
		command += " -p " + p.Name
	}
	return fmt.Errorf("%w\nto return to the last version that was deployed, run `%s`", failure, command)
}

// runsOtherImages reports whether a service has another image than a version has pinned. A failed
// version pins none, so it looks like the one before it if only a tag has moved.
func runsOtherImages(ctx context.Context, p *project.Project, version api.SourceVersion) bool {
	now, err := p.Refresh(ctx)
	return err == nil && slices.ContainsFunc(now.Services, func(s api.Service) bool {
		pinned := version.Pins[s.Name].Version()
		return pinned != "" && s.ImageDigest != pinned
	})
}
