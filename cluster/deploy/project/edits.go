package project

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/edits"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// FolderCopied says that up has copied a writable folder into a new volume.
type FolderCopied struct{ Directory string } // of the project

// DeployEvent makes it a deploy.Event.
func (FolderCopied) DeployEvent() {}

// Bounds of the files that are named for one folder, in a dry run and otherwise.
const maxListedEdits, maxNamedEdits = 100, 3

// writtenFolders returns the mounted directories of the user's machine that are kept in volumes.
func writtenFolders(files *compose.Project) []compose.WrittenPath {
	return where(files.Written, func(w compose.WrittenPath) bool { return !w.Folder.File && !machine.IsUpload(files.Machine) })
}

// Mounts says how a command that applies no Compose file finds the files that services mount. The
// zero value finds none.
type Mounts struct {
	// Load translates the files for the services with these Compose names, without their
	// dependencies. It returns nil if there are no files.
	Load func(services []string) (*compose.Project, error)
	// Incidental is as in [DownOptions].
	Incidental bool
	Supply     supply.Options
}

// mountsFiles reports whether a service may have anything from the user's machine.
func (p *Project) mountsFiles(s api.Service) bool {
	w := p.Workloads[s.Workload]
	return len(w.Files)+len(w.Secrets) > 0 || slices.ContainsFunc(w.Volumes, func(v api.VolumeSpec) bool {
		return v.Image != "" || compose.IsFolderVolume(p.Name, v.Volume)
	})
}

// sendFolders sends the edits of the writable folders that services mount. It returns the files of
// those services, or nil if there are none.
func (p *Project) sendFolders(ctx context.Context, selected []api.Service, m Mounts) (*compose.Project, error) {
	mounting := where(selected, p.mountsFiles)
	if len(mounting) == 0 || m.Load == nil {
		return nil, nil
	}
	if m.Incidental && p.away() {
		if p.Directory != "" {
			p.note("the mounted files are those of %s, so the edits of this directory are not sent", p.home())
		}
		return nil, nil
	}
	files, err := m.Load(namesOf(mounting, composeName))
	if err == nil && files != nil {
		err = supply.SettleAsDeployed(ctx, p.Client, files)
	}
	if err != nil && ctx.Err() == nil {
		p.warn("no edits are sent until the next `ciao compose up`, because the files of the last one cannot be read: %v", err)
	}
	if err != nil || files == nil {
		return nil, ctx.Err()
	}
	if p.hasTwin() && len(writtenFolders(files)) > 0 {
		p.note("the mounted folders are those of %s, so the edits of this directory are not sent", p.home())
		return files, nil
	}
	return files, p.SendEdits(ctx, files, edits.Tracked)
}

// Exec sends the edits of a service's writable folders, calls run, and then fetches the code that
// has been written there. It restarts nothing, and only the project's own directory has edits to
// send. Its error is that of run, which is called even if the edits cannot be sent.
func (p *Project) Exec(ctx context.Context, i api.Instance, m Mounts, run func() error) error {
	s, _ := p.Service(i.Service)
	m.Incidental = true
	files, err := p.sendFolders(ctx, []api.Service{s}, m)
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		p.warn("%v", err)
		return run()
	}
	p.warnOfOldCopies(ctx, files, []api.Service{s})
	if files != nil {
		defer p.FetchCode(ctx, files, time.Now())
	}
	return run()
}

// FetchCode brings back the code that a command which began at a time has written to the mounted
// folders. It reports a failure as a warning, because the command has a result of its own.
func (p *Project) FetchCode(ctx context.Context, files *compose.Project, began time.Time) {
	folders := writtenFolders(files)
	if len(folders) == 0 || ctx.Err() != nil {
		return
	}
	now, err := *p, error(nil)
	if slices.ContainsFunc(folders, func(w compose.WrittenPath) bool { v, exists := p.volumeOf(w); return !exists || v.Unfilled }) {
		now.Volumes, err = persistentVolumes(ctx, p.Client)
	}
	if err == nil {
		err = now.sendEdits(ctx, files.Machine, folders, edits.Request{Since: began})
	}
	if err != nil && ctx.Err() == nil {
		p.warn("%v", err)
	}
}

// SendEdits sends the edits of the mounted folders to their volumes.
func (p *Project) SendEdits(ctx context.Context, files *compose.Project, scope edits.Scope) error {
	return p.sendEdits(ctx, files.Machine, writtenFolders(files), edits.Request{Scope: scope})
}

func (p *Project) sendEdits(ctx context.Context, m machine.Machine, folders []compose.WrittenPath, request edits.Request) error {
	for _, w := range folders {
		v, exists := p.volumeOf(w)
		if !exists {
			continue
		}
		preferred := func(v compose.View) bool { return !v.ReadOnly && !p.isIdle(v.Service) } // in messages
		w.Views = append(where(w.Views, preferred), slices.DeleteFunc(slices.Clone(w.Views), preferred)...)
		folder := edits.New(p.Client, m, w, v)
		folder.Idle = p.isIdle
		result, err := folder.Send(ctx, request)
		if errors.Is(err, errors.ErrUnsupported) {
			p.note("your edits of %s are not sent: %v", folder.Shown("."), err)
		} else if err != nil {
			return fmt.Errorf("send the edits of %s: %w", folder.Shown("."), err)
		}
		p.reportEdits(folder, result, request.DryRun)
	}
	return nil
}

// isIdle reports whether the service with a Compose name is not running, or is about to complete.
func (p *Project) isIdle(name string) bool {
	return !slices.ContainsFunc(p.Services, func(s api.Service) bool { return composeName(s) == name && p.serves(s) && !p.isAwaited(s) })
}

// isAwaited reports whether another service waits for this one to complete.
func (p *Project) isAwaited(s api.Service) bool {
	awaits := func(d cluster.Dependency) bool { return d.Service == s.Name && d.Until() == cluster.UntilCompleted }
	return slices.ContainsFunc(p.Services, func(other api.Service) bool { return slices.ContainsFunc(other.DependsOn, awaits) })
}

func (p *Project) reportEdits(folder *edits.Folder, result edits.Result, dry bool) {
	tell := func(verb string, names []string) {
		if len(names) == 0 {
			return
		}
		text := strings.Join(namesOf(names[:min(len(names), maxNamedEdits)], folder.Shown), ", ")
		if more := len(names) - maxNamedEdits; more > 0 {
			text += fmt.Sprintf(" and %d more", more)
		}
		service, _ := folder.Target(names[0])
		p.Observer.Send(StatusChanged{service, verb + " " + text})
	}
	switch {
	case dry:
		for n, name := range slices.Concat(result.Written, result.Deleted) {
			if n == maxListedEdits {
				p.note("would send or delete %d more files of %s", result.Count()-n, folder.Shown("."))
				break
			}
			if service, target := folder.Target(name); n < len(result.Written) {
				p.note("would send %s to %s", folder.Shown(name), service)
			} else {
				p.note("would delete %s in %s", target, service)
			}
		}
	default:
		tell("sent", result.Written)
		tell("deleted", result.Deleted)
	}
	tell("fetched", result.Fetched)
	for _, text := range result.Notes {
		p.note("%s", text)
	}
	for _, text := range result.Warnings {
		if _, repeated := p.editWarnings.LoadOrStore(text, true); !repeated {
			p.warn("%s", text)
		}
	}
	if len(result.Unsettled) > 0 {
		p.warn("%s was not sent, because it keeps changing; run the command again", folder.Shown(result.Unsettled[0]))
	}
}

// sendEdits updates the volumes that exist, before any service starts with them.
func (u *upRun) sendEdits(ctx context.Context) error {
	if u.Supply.Rollback != nil && len(u.project.Written) > 0 {
		u.before.note("a rollback leaves the files in the volumes of mounted folders as they are, such as %s; "+
			"to send older code there, check it out and run `ciao compose up`", u.project.Written[0].Volume)
	}
	if u.NoEdits {
		return nil
	}
	for _, s := range where(u.rerunnable(), u.before.isAwaited) {
		if u.before.serves(s) && u.before.mountsFiles(s) {
			u.before.note("%s is still running from an earlier command; if you have edited its files since, run `ciao compose up` again afterwards", composeName(s))
		}
	}
	return u.before.sendEdits(ctx, u.project.Machine, writtenFolders(u.project), edits.Request{Scope: u.Edits, DryRun: u.DryRun})
}

// filledFolders returns the folders whose volumes have yet to be filled with the user's files.
func (p *Project) filledFolders(files *compose.Project) []compose.WrittenPath {
	return where(writtenFolders(files), func(w compose.WrittenPath) bool {
		v, exists := p.volumeOf(w)
		return (!exists || v.Unfilled) && slices.ContainsFunc(files.Folders, func(f compose.Folder) bool { return f.Volume == w.Volume && !f.Empty })
	})
}

func (p *Project) volumeOf(w compose.WrittenPath) (_ api.Volume, exists bool) {
	for _, v := range p.Volumes {
		if v.Name == w.Volume && v.State != cluster.VolumeDeleting {
			return v, true
		}
	}
	return api.Volume{}, false
}

// RecordTracked compares the volumes that have been filled since p was read. That records which of
// their files git tracks, so that a shallow clone can delete them later.
func (p *Project) RecordTracked(ctx context.Context, files *compose.Project, scope edits.Scope) {
	folders := p.filledFolders(files)
	if len(folders) == 0 || ctx.Err() != nil {
		return
	}
	now, err := p.Reread(ctx)
	if err == nil {
		err = now.sendEdits(ctx, files.Machine, folders, edits.Request{Scope: scope})
	}
	if err != nil && ctx.Err() == nil {
		p.warn("%v", err)
	}
}
