package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Up is [project.Project.Up], and also stores the project's source.
func Up(ctx context.Context, p *project.Project, files *compose.Project, options project.UpOptions) (outcome project.Outcome, err error) {
	j, waited, err := localJournal(ctx, p.Client, p.Name, options.DryRun, p.Observer)
	if err == nil && waited {
		p, err = p.Reread(ctx)
	}
	switch {
	case err != nil:
		return outcome, err
	case j == nil:
		return p.Up(ctx, files, options)
	}
	j.detached = options.Abort.Enabled()
	j.partial = options.Scaled || options.NoRecreate || len(options.Services) > 0
	content := sync.OnceValue(func() cluster.SourceContent { return files.Source(p.Has) })
	j.prepare = func(plan *deploy.Plan) (*api.PutSource, error) {
		if folder := lostFolder(j.stored, files, plan); folder != "" && !options.TakeOver {
			return nil, fmt.Errorf("%w: %s deployed project %s from the web UI, and the cluster's copy of %s differs from yours; "+
				"download it with `ciao compose cp` if you need it, then use --take-over to replace it", cluster.ErrConflict, j.stored.Author, j.name, folder)
		}
		return j.replacement(plan, cluster.SourceCompose, content(), files.Machine, options.TakeOver)
	}
	if outcome, err = j.up(ctx, p, files, options); j.status.State == cluster.SourceFailed && !j.Overtaken(ctx) {
		err = offerRollback(ctx, p, err)
	}
	return outcome, err
}

// Down is [project.Teardown.Run], and also forgets the source if nothing else is left of the
// project. It keeps files that were written in the web UI, because they may be the only copy.
func Down(ctx context.Context, t *project.Teardown) error {
	c := t.Client.Guarded() // the source of a later deployment stays
	stored, err := c.Source(ctx, t.Name)
	if failure := t.Run(ctx); failure != nil || err != nil || stored.Uploaded || stored.Format != cluster.SourceCompose {
		return failure
	}
	left, err := nouns.Projects.Get(t.Client, ctx, t.Name)
	stays := func(v api.Volume) bool { return !v.Ephemeral && v.State != cluster.VolumeDeleting }
	if err == nil && len(left.Services)+len(left.Jobs) == 0 && !slices.ContainsFunc(left.Volumes, stays) {
		err = c.DeleteSource(ctx, t.Name)
	}
	if err != nil && !overtaken(err) {
		t.Observer.Send(deploy.Warning{Text: fmt.Sprintf("cannot forget the stored files: %v; `ciao delete source %s` does that", err, t.Name)})
	}
	return nil
}

// up runs up, or its dry run, with the journal.
func (j *journal) up(ctx context.Context, p *project.Project, files *compose.Project, options project.UpOptions) (outcome project.Outcome, err error) {
	if options.DryRun {
		if outcome, err = p.Up(ctx, files, options); err == nil {
			err = j.try(outcome.Plan)
		}
		return outcome, err
	}
	options.Journal = j
	err = j.run(ctx, func(ctx context.Context) (err error) {
		outcome, err = p.Up(ctx, files, options)
		return err
	})
	return outcome, err
}

// try runs the checks of Begin.
func (j *journal) try(plan *deploy.Plan) error {
	if _, err := j.prepare(plan); err != nil {
		return &deploy.UnchangedError{Err: err}
	}
	return nil
}

// ApplyOptions say how a manifest is applied.
type ApplyOptions struct {
	deploy.Options
	DryRun bool
	// Finish gets the plan once it is applied, or after a dry run. It may wait for the result.
	Finish func(context.Context, *deploy.Plan) error
}

// Apply checks and applies a manifest, and stores its source if it has a name.
func Apply(ctx context.Context, c *client.Client, files *config.Files, options ApplyOptions) error {
	j, _, err := localJournal(ctx, c, files.Name, options.DryRun, options.Observer)
	switch {
	case err != nil:
		return err
	case j == nil:
		j = &journal{client: c, prepare: func(*deploy.Plan) (*api.PutSource, error) { return nil, nil }}
	default:
		j.prepare = func(plan *deploy.Plan) (*api.PutSource, error) {
			return j.replacement(plan, cluster.SourceManifest, files.Source(), files.Machine, options.TakeOver)
		}
	}
	return j.apply(ctx, files, options)
}

// apply applies a manifest, or tries it, with the journal.
func (j *journal) apply(ctx context.Context, files *config.Files, options ApplyOptions) error {
	plan, err := deploy.NewPlan(ctx, j.client, files, options.Options)
	if err != nil {
		return err
	}
	if options.DryRun {
		if err := j.try(plan); err != nil {
			return err
		}
		return options.Finish(ctx, plan)
	}
	return j.run(ctx, func(ctx context.Context) error {
		if err := j.Begin(ctx, plan); err != nil {
			return &deploy.UnchangedError{Err: err}
		}
		if err := plan.Apply(ctx); err != nil {
			return err
		}
		j.Applied(ctx, plan)
		return options.Finish(ctx, plan)
	})
}

// Bounds of the wait for another deployment's changes. It outlasts the lease of a killed client.
const (
	turnTimeout = cluster.SourceLease + 10*time.Second
	turnPoll    = 250 * time.Millisecond
	maxTurns    = 20 // how often others may be faster
)

// localJournal returns the journal of a deployment from the user's machine, once no other one is
// making changes. It is nil without a name, and if the controller stores no sources.
func localJournal(ctx context.Context, c *client.Client, name string, dry bool, observer deploy.Observer) (j *journal, waited bool, err error) {
	if name == "" {
		return nil, false, nil
	}
	j = &journal{client: c, name: name, observer: observer, local: true}
	if dry {
		j.stored, err = read(ctx, c, name)
	} else {
		waited, err = j.awaitTurn(ctx)
	}
	switch {
	case errors.Is(err, errors.ErrUnsupported), errors.Is(err, cluster.ErrPermission): // the plan tells a viewer what is missing
		return nil, false, nil
	case errors.Is(err, cluster.ErrConflict):
		return nil, false, &deploy.UnchangedError{Err: err}
	}
	return j, waited, err
}

// awaitTurn reads the stored source, once no other deployment is making changes.
func (j *journal) awaitTurn(ctx context.Context) (waited bool, err error) {
	for began := time.Now(); ; waited = true {
		if j.stored, err = read(ctx, j.client, j.name); err != nil || j.stored.State != cluster.SourceApplying {
			return waited, err
		}
		if time.Since(began) >= turnTimeout {
			return waited, busy(j.stored.Source)
		}
		j.observer.Send(deploy.Note{Text: fmt.Sprintf("waiting for the deployment of project %s by %s", j.name, j.stored.Author)})
		for now := j.stored.Source; now.State == cluster.SourceApplying && time.Since(began) < turnTimeout; {
			if err := wait.Sleep(ctx, turnPoll); err != nil {
				return true, err
			}
			now, _ = j.client.Source(ctx, j.name) // the next read reports a failure
		}
	}
}

func busy(stored api.Source) error {
	return fmt.Errorf("%w: %s is deploying project %s; try again when that has finished", cluster.ErrConflict, stored.Author, stored.Name)
}

// replacement returns the request that stores files from the user's machine, or nil if neither they
// nor the cluster change. It refuses to discard what somebody has written in the web UI.
func (j *journal) replacement(plan *deploy.Plan, format cluster.SourceFormat, content cluster.SourceContent, m machine.Machine, takeOver bool) (*api.PutSource, error) {
	if lost := lostEdit(j.stored, content, m); lost != "" && !takeOver {
		return nil, fmt.Errorf("%w: %s has deployed project %s from the web UI, with another %s; `ciao source %[3]s` shows those files, and --take-over replaces them",
			cluster.ErrConflict, j.stored.Author, j.name, lost)
	}
	if secret := changedSecret(plan); secret != "" && j.stored.Uploaded && !takeOver {
		return nil, fmt.Errorf("%w: %s has deployed project %s from the web UI, and secret %s has another value there; "+
			"put that value into your files, or replace it with --take-over", cluster.ErrConflict, j.stored.Author, j.name, secret)
	}
	changes := slices.ContainsFunc(plan.Results(), func(r deploy.Result) bool { return r.Result != string(api.PutUnchanged) })
	same := j.stored.Stored && sameContent(j.stored.Content, content) || !j.stored.Stored && content.Size() > cluster.MaxSourceBytes
	if same && !changes && !j.stored.Uploaded && j.stored.State == cluster.SourceDeployed {
		return nil, nil
	}
	return &api.PutSource{Format: format, Content: &content}, nil
}

// changedSecret names a secret that a plan gives another value. Sources do not show that
// difference.
func changedSecret(plan *deploy.Plan) string {
	for _, r := range plan.Supplied {
		if r.Kind == "secret" && r.Result == string(api.PutChanged) {
			return r.Name
		}
	}
	return ""
}

// lostFolder names a read-only folder or large file that a plan replaces, although it may have been
// uploaded in the web UI. If the source has its content, lostEdit compares that instead.
func lostFolder(stored api.SourceFiles, files *compose.Project, plan *deploy.Plan) string {
	for _, folder := range files.Folders {
		name := machine.NameIn(files.Directory, folder.Source)
		replaced := func(r deploy.Result) bool {
			return r.Kind == "image" && r.Name == folder.Image && r.Result == string(api.PutChanged)
		}
		inside := func(f File) bool { return f.Omitted == "" && (f.Name == name || strings.HasPrefix(f.Name, name+"/")) }
		if stored.Uploaded && folder.Volume == "" && slices.ContainsFunc(plan.Supplied, replaced) && !slices.ContainsFunc(stored.Content.Files, inside) {
			return name
		}
	}
	return ""
}

// sameContent compares two sources as they are stored.
func sameContent(a, b cluster.SourceContent) bool {
	return digestOf(a) == digestOf(b)
}

// lostEdit names a file or variable that was written in the web UI, and that the user's machine
// does not have in the same form.
func lostEdit(stored api.SourceFiles, local cluster.SourceContent, m machine.Machine) string {
	if !stored.Uploaded {
		return ""
	}
	for _, f := range stored.Content.Files {
		var own []byte
		if at := slices.IndexFunc(local.Files, func(o File) bool { return o.Name == f.Name && o.Omitted == "" }); at >= 0 {
			own = local.Files[at].Content
		} else if f.Omitted == "" && filepath.IsLocal(f.Name) { // it may be in a mounted folder
			own = readRegular(m, filepath.Join(local.Directory, f.Name), len(f.Content))
		}
		if f.Omitted == "" && !bytes.Equal(own, f.Content) {
			return f.Name
		}
	}
	if len(local.Main) > len(stored.Content.Main) { // an override file may have been removed
		return "list of files"
	}
	for name, value := range stored.Content.Variables {
		if value != cluster.Withheld && local.Variables[name] != value {
			return "$" + name
		}
	}
	return ""
}

// readRegular returns a regular file if it has a size, and otherwise nil. m may be nil.
func readRegular(m machine.Machine, path string, size int) (data []byte) {
	if m == nil {
		return nil
	}
	if info, err := m.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() == int64(size) {
		data, _ = config.ReadFileOf(m, path) // an unreadable file differs
	}
	return data
}
