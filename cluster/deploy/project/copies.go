package project

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// Small files, read-only folders and secrets are stored with each revision of a service, so a
// rollback or a failover uses the same content. Applying an edit to them restarts the container.

// renewal gives services the current content of their copies, and no edit of the Compose files. A
// nil renewal changes nothing.
type renewal struct {
	*Project
	files    *compose.Project
	supplies *supply.Supply
	edited   []api.Service // whose small files or read-only folders differ
	rotated  []api.Service // whose secrets differ
}

// prepareRenewal finds the services whose read-only mounts or secrets the user has edited. It
// returns nil if files is nil.
func (p *Project) prepareRenewal(ctx context.Context, files *compose.Project, some []api.Service, o supply.Options) (_ *renewal, err error) {
	if files == nil {
		return nil, nil
	}
	if some = where(some, func(s api.Service) bool { return p.mountsFiles(s) && p.hasSourcesOf(files, s) }); len(some) == 0 {
		return nil, nil
	}
	r := &renewal{Project: p, files: files}
	if r.supplies, err = supply.Prepare(ctx, p.Client, p.mountedParts(files, some), o); err != nil {
		return nil, err
	}
	for _, s := range some {
		w, edited := withCurrentFiles(p.Workloads[s.Workload], files)
		var copied, rotated bool
		for _, c := range r.supplies.Changes {
			mounted, differs := c.Kind == "image" && copies(w, c.Name), c.Result != api.PutUnchanged
			copied, edited = copied || mounted, edited || mounted && differs
			rotated = rotated || c.Kind == "secret" && differs && slices.Contains(w.Secrets, c.Name)
		}
		if copied && !edited {
			if edited, err = p.hasOlderCopies(ctx, s, w); err != nil {
				r.close()
				return nil, fmt.Errorf("compare the mounted files of %s: %w", composeName(s), err)
			}
		}
		if edited {
			r.edited = append(r.edited, s)
		} else if rotated {
			r.rotated = append(r.rotated, s)
		}
	}
	return r, nil
}

func sourcesKey(s api.Service) string {
	return fmt.Sprintf("mounts/%.16x", sha256.Sum256([]byte(s.ID)))
}

// hasSourcesOf reports whether the files name the paths that a service was deployed with, as far as
// this machine knows. They need not, after an up of only other services with other flags.
func (p *Project) hasSourcesOf(files *compose.Project, s api.Service) bool {
	deployed := string(files.Machine.Recall(sourcesKey(s)))
	if deployed != "" && deployed != files.MountSources[s.Name] {
		p.note("%s keeps its read-only mounts and secrets, because the last up has named other files for it; an up that includes it renews them", composeName(s))
		return false
	}
	return true
}

// rememberSources records the paths that up has just deployed, for hasSourcesOf.
func (u *upRun) rememberSources(ctx context.Context) {
	now := u.before
	if !u.project.MountsPaths && len(u.project.Secrets) == 0 {
		return
	}
	if slices.ContainsFunc(u.project.Files.Services, func(s config.Service) bool { return !now.Has(s.Name) || includes(u.recreated, s.Name) }) {
		var err error
		if now, err = now.Refresh(ctx); err != nil {
			return
		}
	}
	for _, s := range where(now.Services, u.updates) {
		if sources := u.project.MountSources[s.Name]; string(u.project.Machine.Recall(sourcesKey(s))) != sources {
			u.project.Machine.Remember(sourcesKey(s), []byte(sources))
		}
	}
}

func (r *renewal) close() {
	if r != nil {
		r.supplies.Close()
	}
}

// apply sends the copies, and returns the updates that this has caused, by service name. started
// are all the services that the command starts.
func (r *renewal) apply(ctx context.Context, started []api.Service, force bool) (map[string]api.Applied, error) {
	if r == nil {
		return nil, nil
	}
	if err := r.supplies.Send(ctx); err != nil {
		return nil, err
	}
	if _, err := r.awaitRotation(ctx, r.supplies.Changes); err != nil {
		return nil, err
	}
	updated := map[string]api.Applied{}
	for _, s := range r.edited {
		w, _ := withCurrentFiles(r.Workloads[s.Workload], r.files)
		s.DependsOn = r.withoutBlockers(s, started) // the next up restores them
		put, err := withWorkload(s, w)
		if put.Force = force; err == nil {
			updated[s.Name], err = r.Client.PutService(ctx, s.Name, put)
		}
		if err != nil {
			return nil, fmt.Errorf("send the mounted files of %s: %w", composeName(s), err)
		}
		if updated[s.Name].Effect == cluster.EffectReplace { // only controllers before 0.7 do that
			r.note("%s gets a new container with your edits of its read-only mounts; it keeps only the files in its volumes", composeName(s))
		}
	}
	return updated, nil
}

// warnOfOldCopies names the services that lack the user's edits of read-only mounts or secrets.
func (p *Project) warnOfOldCopies(ctx context.Context, files *compose.Project, running []api.Service) {
	r, _ := p.prepareRenewal(ctx, files, running, supply.Options{DryRun: true}) // up and restart report a problem
	if r == nil {
		return
	}
	defer r.close()
	if names := namesOf(slices.Concat(r.edited, r.rotated), composeName); len(names) > 0 {
		p.warn("your edits of read-only mounts or secrets have not reached %s, because they need a restart; run `ciao compose restart %s`",
			strings.Join(names, ", "), strings.Join(names, " "))
	}
}

// hasOlderCopies reports whether a service lacks the newest upload of a read-only folder, which
// another command may have sent. It is also true if the controller would refuse the update.
func (p *Project) hasOlderCopies(ctx context.Context, s api.Service, w api.Workload) (bool, error) {
	put, err := withWorkload(s, w)
	if err != nil {
		return false, err
	}
	put.Force = true
	plan, err := p.Client.Plan(ctx, api.PlanRequest{Services: []api.PlannedService{{Name: s.Name, PutService: put}}, Force: true})
	return slices.ContainsFunc(plan.Services, func(step api.PlanStep) bool { return slices.Contains(step.Fields, "volumes") }) || len(plan.Refusals) > 0, err
}

// mountedParts reduces the files to the folders and secret files that the services already mount.
func (p *Project) mountedParts(files *compose.Project, some []api.Service) *compose.Project {
	used := func(by func(api.Workload) bool) bool {
		return slices.ContainsFunc(some, func(s api.Service) bool { return by(p.Workloads[s.Workload]) })
	}
	return &compose.Project{
		Identity: files.Identity,
		Files:    &config.Files{Manifest: config.Manifest{Name: p.Name}},
		Inactive: namesOf(p.Services, serviceName), // so that their uploads stay
		Folders: where(files.Folders, func(f compose.Folder) bool {
			return used(func(w api.Workload) bool {
				return copies(w, f.Image) || f.Volume != "" && slices.ContainsFunc(w.Volumes, func(v api.VolumeSpec) bool { return v.Volume == f.Volume })
			})
		}),
		Secrets: where(files.Secrets, func(secret compose.Secret) bool {
			return secret.FromFile && used(func(w api.Workload) bool { return slices.Contains(w.Secrets, secret.Name) })
		}),
	}
}

// copies reports whether a workload's instances get a copy of an upload.
func copies(w api.Workload, image string) bool {
	return slices.ContainsFunc(w.Volumes, func(v api.VolumeSpec) bool { return v.Image == image })
}

// withCurrentFiles gives a workload's files the content that the Compose files have for their
// targets.
func withCurrentFiles(w api.Workload, files *compose.Project) (_ api.Workload, edited bool) {
	w.Files = slices.Clone(w.Files)
	for _, wanted := range where(files.Files.Workloads, func(wanted config.Workload) bool { return wanted.Name == w.Name }) {
		for _, f := range wanted.Spec.Files {
			at := slices.IndexFunc(w.Files, func(old cluster.File) bool { return old.Target == f.Target })
			if at >= 0 && w.Files[at] != f {
				w.Files[at], edited = f, true
			}
		}
	}
	return w, edited
}
