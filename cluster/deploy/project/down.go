package project

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// DownOptions say what down deletes. The zero value deletes no data.
type DownOptions struct {
	// Files is the outline of the Compose files, if any. What they no longer declare is kept.
	Files *compose.Project
	// Incidental means that Files were only found in the current directory. They are then taken for
	// the project's only if that directory has started it.
	Incidental bool
	Partial    bool // the user has named the services

	Volumes       bool           // delete volumes, secrets and VOLUME data
	FolderVolumes bool           // delete the volumes of mounted folders
	Orphans       bool           // with Volumes, delete the VOLUME data of services that have left the files
	Uploads       bool           // delete the uploads that the next up would use
	Grace         *time.Duration // overrides the services' grace periods
}

// Teardown lists the services of a project that down deletes, and those that it only stops.
type Teardown struct {
	Deleted []api.Service // in start order
	Stopped []api.Service // kept, because they hold the only copy of data

	*Project
	options  DownOptions
	selected []api.Service
	files    *compose.Project // empty without files
	binding  bool             // the files are the project's
}

// PlanDown decides what happens to the selected services, which are in start order. It changes
// nothing.
func (p *Project) PlanDown(selected []api.Service, options DownOptions) *Teardown {
	t := &Teardown{Project: p, options: options, selected: selected, files: cmp.Or(options.Files, noFiles())}
	t.binding = options.Files != nil && !(options.Incidental && p.away())
	for _, s := range selected {
		discards := options.Volumes && (!t.orphan(s) || options.Orphans || options.Partial)
		if p.holdsData(s) && !discards && s.State != api.ServiceDeleting {
			t.Stopped = append(t.Stopped, s)
		} else {
			t.Deleted = append(t.Deleted, s)
		}
	}
	return t
}

// orphan reports whether a service has left the files.
func (t *Teardown) orphan(s api.Service) bool { return t.binding && isOrphan(t.files, s) }

// Begin requests the deletions and stops of the services, and does not wait for them. It leaves
// workloads, secrets, volumes, security groups and uploads alone.
func (t *Teardown) Begin(ctx context.Context) error {
	if err := t.recordDirectory(ctx, t.home(), t.files); err != nil {
		return err
	}
	t.releasePorts(ctx)
	if err := t.requestDeletion(ctx, t.Deleted); err != nil {
		return err
	}
	_, err := t.requestStop(ctx, t.Stopped, stopOptions{again: true})
	return err
}

// Run removes the services in dependency order, and then the other resources that the options
// select.
func (t *Teardown) Run(ctx context.Context) error {
	if err := t.checkFolderDeletion(); err != nil {
		return err
	}
	if err := t.recordDirectory(ctx, t.home(), t.files); err != nil {
		return err
	}
	if err := t.setGrace(ctx, t.selected, t.options.Grace); err != nil {
		return err
	}
	if err := t.removeOneOffs(ctx); err != nil {
		return err
	}
	if err := t.removeServices(ctx); err != nil {
		return err
	}
	command := "down"
	if t.options.Volumes {
		command += " -v"
	}
	t.NoteSkipped(command)
	if err := errors.Join(t.removeWorkloads(ctx), t.removeSecrets(ctx)); err != nil {
		return err
	}
	volumes, err := t.removeVolumes(ctx)
	if err != nil {
		return err
	}
	if err := t.removeSecurityGroups(ctx); err != nil {
		return err
	}
	uploads, err := supply.Collect(ctx, t.Client, t.Name, t.options.Uploads)
	t.reportDeleted(KindUploads, uploads)
	if len(t.Services)+volumes+len(uploads) == 0 {
		t.note("project %s has no services; `ciao compose ls` lists the projects", t.Name)
	}
	return err
}

// checkFolderDeletion refuses to delete data that may be another directory's.
func (t *Teardown) checkFolderDeletion() error {
	if t.options.Volumes || t.options.Uploads {
		if err := t.CheckTwin(); err != nil {
			return err
		}
	}
	doomed := where(t.Volumes, func(v api.Volume) bool { return t.concerns(v) && t.isFolder(v) && t.keeps(v) == 0 })
	names := strings.Join(namesOf(doomed, volumeName), ", ")
	switch {
	case len(doomed) == 0 || t.Pinned:
	case t.home() == "":
		return conflict("the directory that created %s is unknown; if that data is this project's, repeat the command with -p %s", names, t.Name)
	case t.away():
		return t.twinError(names)
	}
	return nil
}

func (t *Teardown) removeServices(ctx context.Context) error {
	if len(t.Stopped) == 0 {
		return t.delete(ctx, t.Deleted) // the controller orders them
	}
	t.releasePorts(ctx)
	stays := func(s api.Service) bool { return includes(t.Stopped, s.Name) }
	for _, layer := range stopOrder(t.selected) {
		if err := t.stop(ctx, where(layer, stays), stopOptions{again: true}); err != nil {
			return err
		}
		if err := t.delete(ctx, slices.DeleteFunc(layer, stays)); err != nil {
			return err
		}
	}
	t.reportKept(KindServices, namesOf(slices.DeleteFunc(slices.Clone(t.Stopped), t.orphan), composeName), KeptData)
	t.reportKept(KindServices, namesOf(where(t.Stopped, t.orphan), composeName), KeptUndeclared)
	return nil
}

// releasePorts frees the routes and published ports of the services that are kept. The next up
// restores them.
func (t *Teardown) releasePorts(ctx context.Context) {
	for _, s := range where(t.Stopped, IsCompose) {
		if len(s.Routes) > 0 {
			if _, err := t.Client.SetRoutes(ctx, s.ID, []cluster.Route{}); err != nil {
				t.warn("%s keeps its routes: %v", composeName(s), err)
			}
			s.Routes = nil
		}
		w := t.Workloads[s.Workload]
		if len(w.Ports) == 0 {
			continue
		}
		w.Ports = nil
		if _, err := t.adjust(ctx, s, w); err != nil {
			t.warn("%s keeps its ports: %v", composeName(s), err)
		}
	}
}

func (t *Teardown) removeWorkloads(ctx context.Context) error {
	var unused []string
	for name, w := range t.Workloads {
		ran := slices.ContainsFunc(t.selected, func(s api.Service) bool { return s.Workload == name })
		if t.options.Uploads && !t.options.Partial && t.named(name) && isMark(name) || w.Project == t.Name && (ran || !t.options.Partial && t.named(name)) {
			unused = append(unused, w.ID)
		}
	}
	return deleteUnused(ctx, unused, t.Client.DeleteWorkload)
}

// removeSecrets treats secrets as data: the cluster may have the only copy of the password that a
// kept database needs.
func (t *Teardown) removeSecrets(ctx context.Context) error {
	all, err := t.Client.Secrets(ctx)
	if err != nil {
		return err
	}
	var doomed []string
	kept := map[Reason][]string{}
	sorting.Sort(all, func(a, b api.Secret) int { return strings.Compare(a.Name, b.Name) })
	for _, secret := range all {
		read := slices.ContainsFunc(t.selected, func(s api.Service) bool { return slices.Contains(t.Workloads[s.Workload].Secrets, secret.Name) })
		declared := slices.ContainsFunc(t.files.Secrets, func(s compose.Secret) bool { return s.Name == secret.Name })
		switch {
		case secret.Project != t.Name || t.files.IsExternal("secret", secret.Name):
		case !read && (t.options.Partial || !declared && len(t.Inactive) > 0):
		case t.binding && !declared:
			kept[KeptUndeclared] = append(kept[KeptUndeclared], secret.Name)
		case !t.options.Volumes:
			kept[KeptData] = append(kept[KeptData], secret.Name)
		default:
			doomed = append(doomed, secret.ID)
		}
	}
	t.reportKept(KindSecrets, kept[KeptUndeclared], KeptUndeclared)
	t.reportKept(KindSecrets, kept[KeptData], KeptData)
	return deleteUnused(ctx, doomed, t.Client.DeleteSecret)
}

// removeVolumes deletes or lists each volume that down concerns, and returns their number.
func (t *Teardown) removeVolumes(ctx context.Context) (int, error) {
	all, err := t.Client.Volumes(ctx) // also those that an interrupted down is deleting
	if err != nil {
		return 0, err
	}
	sorting.Sort(all, nouns.ByName(volumeName))
	own, verdicts := where(all, t.concerns), map[Reason][]api.Volume{}
	for _, v := range own {
		reason := t.keeps(v)
		verdicts[reason] = append(verdicts[reason], v)
	}
	reasons := []Reason{KeptUndeclared, KeptFolder, KeptData}
	if t.options.Volumes || t.options.FolderVolumes {
		reasons = append([]Reason{KeptInactive, KeptInUse}, reasons...)
	}
	for _, reason := range reasons {
		t.reportKept(KindVolumes, namesOf(verdicts[reason], volumeName), reason)
	}
	deleted, err := t.deleteVolumes(ctx, verdicts[0])
	t.reportDeleted(KindVolumes, deleted)
	return len(own), err
}

func (t *Teardown) concerns(v api.Volume) bool {
	return t.owns(v, t.files) && (!t.options.Partial || t.mountedBy(t.selected, v))
}

// keeps returns the reason to keep a volume, or 0 if it is deleted.
func (t *Teardown) keeps(v api.Volume) Reason {
	staying := append(where(t.Services, func(s api.Service) bool { return !includes(t.selected, s.Name) }), t.Others...)
	switch declared := declares(t.files.Files, v); {
	case len(t.Inactive) > 0 && !declared && !t.mountedBy(t.selected, v):
		return KeptInactive
	case t.mountedBy(staying, v):
		return KeptInUse
	case t.binding && !declared:
		return KeptUndeclared
	case t.isFolder(v) && !t.options.FolderVolumes:
		return KeptFolder
	case !t.isFolder(v) && !t.options.Volumes:
		return KeptData
	case t.mountedBy(t.Stopped, v):
		return KeptInUse
	}
	return 0
}

// isFolder reports whether a volume stands for a mounted folder or file. Without the files, only
// its name tells.
func (t *Teardown) isFolder(v api.Volume) bool {
	if t.binding && declares(t.files.Files, v) {
		return slices.Contains(t.files.FolderVolumes, v.Name)
	}
	return compose.IsFolderVolume(t.Name, v.Name)
}

// deleteUnused deletes resources, and skips those that are still in use.
func deleteUnused(ctx context.Context, refs []string, remove func(context.Context, string) error) error {
	for _, ref := range refs {
		if err := unlessGone(remove(ctx, ref)); err != nil && !errors.Is(err, cluster.ErrConflict) {
			return err
		}
	}
	return nil
}
