package web

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var restorePages = pagesOf(restoresBySource(), nounPages{
	word:     "restore",
	prefix:   "Restore from ",
	byID:     true,
	tabs:     backupTabs,
	about:    "Unfinished and recent restores of snapshots, backups and deleted data appear here.",
	columns:  "from, state, parts, age",
	omit:     []string{"from", "target", "instance", "kept", "warnings"},
	template: "restore.html",
}, itemHooks[api.Restore]{
	progress: func(r api.Restore) cluster.CopyProgress { return r.Progress },
	buttons: func(r *request, restore api.Restore) []button {
		if r.Tenant.ID == "" || !awaitsRetry(restore) {
			return nil
		}
		return []button{{Label: "Retry", Path: r.Path("restores", restore.ID, "retry"), Post: true, Class: "primary", operation: "rollback-volume"}}
	},
	more: func(r *request, restore api.Restore) (any, error) { return r.targetsOf(restore) },
})

// restoresBySource labels restores by their sources, because they have no names.
func restoresBySource() nouns.Noun[api.Restore] {
	n := nouns.Restores
	n.Name = func(r api.Restore) string { return cmp.Or(r.From, "deleted data") }
	return n
}

func awaitsRetry(r api.Restore) bool { return r.State == cluster.CopyFailed && r.Finished.IsZero() }

func (s *Site) restoreRoutes() {
	restorePages.register(s)
	s.action("/t/{tenant}/restores/{ref}/retry", retryRestore, restorePages.detail)
	for _, kind := range []string{"snapshot", "backup"} {
		from, path := copyKind(kind), "/"+kind+"s/{ref}/"
		s.form(path+"rollback", from.rollbackForm, from.rollBack)
		s.form(path+"volume", from.volumeForm, from.createVolume)
		s.form(path+"instance", from.instanceForm, from.createInstance)
	}
}

// targetsOf returns the instances and volumes of a restore that still exist, instances first.
func (r *request) targetsOf(restore api.Restore) ([]subject, error) {
	volumes, err := r.Client.Volumes(r.Context())
	ids := []string{restore.Instance}
	var instances, targets []subject
	for _, v := range volumes {
		if slices.ContainsFunc(restore.Parts, func(p cluster.Part) bool { return p.Volume == v.ID }) {
			targets = append(targets, subjectOfVolume(v))
			ids = append(ids, mapped(v.Mounts(), func(m api.VolumeMount) string { return m.Instance })...)
		}
	}
	for id, name := range r.names(ids...) {
		instances = append(instances, subject{Kind: "instance", ID: id, Name: name})
	}
	sorting.Sort(instances, func(a, b subject) int { return cmp.Compare(a.Name, b.Name) })
	return append(instances, targets...), err
}

func retryRestore(r *request) (outcome, error) {
	restore, err := restorePages.get(r)
	if err != nil {
		return outcome{}, err
	}
	targets, err := r.targetsOf(restore)
	if err != nil {
		return outcome{}, err
	}
	for _, t := range targets {
		if awaitsRetry(restore) && (t.ID == restore.Instance || t.restore == restore.ID) {
			return r.rollBack(t.Kind, t.ID, api.Rollback{Retry: true})
		}
	}
	return outcome{}, fmt.Errorf("%w: nothing waits for this restore any more", cluster.ErrConflict)
}

func (r *request) rollBack(kind, ref string, wanted api.Rollback) (outcome, error) {
	begin := r.Client.RollBackInstance
	if kind == "volume" {
		begin = r.Client.RollBackVolume
	}
	restore, err := begin(r.Context(), ref, wanted)
	return r.restoring(restore.ID), err
}

// restoring redirects to a restore's page, which shows its progress and warnings.
func (r *request) restoring(id string) outcome {
	return outcome{to: r.Path("restores", id), notice: "The restore has begun."}
}

// A copyKind is "snapshot" or "backup". Its methods are the forms that restore one.
type copyKind string

// ref returns the API's reference to the copy that the URL names.
func (s copyKind) ref(r *request) string { return string(s) + "/" + r.PathValue("ref") }

// restoreForm is the data of restore-copy.html.
type restoreForm struct {
	Into   string // rollback, volume or instance
	Tabs   []link
	Copy   dataCopy
	Target subject  // of a rollback; it has no ID if it does not exist
	Name   string   // of the new volume or instance
	Parts  []string // that can become a volume
}

// form prepares one tab of the form. complete returns the tab's command, to which the copy's name
// is appended.
func (s copyKind) form(r *request, into, operation string, complete func(*restoreForm) ([]string, error)) (page, error) {
	if err := r.need(operation); err != nil {
		return page{}, err
	}
	f, plural := restoreForm{Into: into}, string(s)+"s"
	var err error
	if f.Copy, err = s.find(r); err != nil {
		return page{}, err
	}
	for _, tab := range [][2]string{{"rollback", "Roll back"}, {"volume", "New volume"}, {"instance", "New instance"}} {
		if tab[0] != "instance" || f.Copy.Of.Kind == "instance" {
			f.Tabs = append(f.Tabs, link{Title: tab[1], Path: r.Path(plural, f.Copy.ID, tab[0]), Current: tab[0] == into})
		}
	}
	const maxStem = 50
	f.Name = r.text("name", strings.TrimRight(f.Copy.Name[:min(len(f.Copy.Name), maxStem)], "-")+"-copy")
	words, err := complete(&f)
	p := page{
		template: "restore-copy.html",
		Title:    "Restore " + f.Copy.Name,
		Crumbs:   []link{{Title: capitalized(plural), Path: r.Path(plural)}, {Title: f.Copy.Name, Path: r.Path(plural, f.Copy.Name)}},
		Data:     f,
		watch:    []string{string(s)},
	}
	if words != nil {
		p.Command = r.command(append(words, string(s)+"/"+f.Copy.Name)...)
	}
	return p, err
}

func (s copyKind) find(r *request) (dataCopy, error) {
	if s == "backup" {
		backup, err := backupPages.get(r)
		return copyOfBackup(backup), err
	}
	snapshot, err := snapshotPages.get(r)
	return copyOfSnapshot(snapshot), err
}

// rollbackTarget returns the instance or volume that the form or the link names, if any.
func rollbackTarget(r *request) (kind, ref string) {
	if ref := r.text("volume"); ref != "" {
		return "volume", ref
	}
	return "instance", r.text("instance")
}

// rollbackForm confirms a rollback of the link's target, or else of the current holder of the
// original's name. It posts the target's id, so that a later one of the same name is not affected.
func (s copyKind) rollbackForm(r *request) (page, error) {
	return s.form(r, "rollback", "rollback-volume", func(f *restoreForm) (words []string, err error) {
		kind, ref := rollbackTarget(r)
		if ref == "" {
			kind, ref = f.Copy.Of.Kind, f.Copy.Of.Name
		}
		if f.Target, err = r.findSubject(kind, ref); errors.Is(err, cluster.ErrNotFound) {
			f.Target = subject{Kind: kind}
			return nil, nil
		}
		words = []string{"rollback", kind, f.Target.Name}
		if r.Value("discard") != "" {
			words = append(words, "--discard")
		}
		return append(words, "--to"), err
	})
}

func (s copyKind) rollBack(r *request) (outcome, error) {
	kind, ref := rollbackTarget(r)
	if ref == "" {
		return outcome{}, invalid("the form names nothing to roll back; check it and send it again")
	}
	return r.rollBack(kind, ref, api.Rollback{To: s.ref(r), Discard: r.PostForm.Has("discard")})
}

func (s copyKind) volumeForm(r *request) (page, error) {
	return s.form(r, "volume", "create-volume", func(f *restoreForm) ([]string, error) {
		for _, p := range f.Copy.Parts {
			if p.Role != cluster.PartVariables {
				f.Parts = append(f.Parts, nouns.PartName(p))
			}
		}
		words := []string{"create", "volume", argument(f.Name, "NAME")}
		if len(f.Parts) > 1 {
			words = append(words, "--part", r.Value("part", f.Parts[0]))
		}
		return append(words, "--from"), nil
	})
}

func (s copyKind) createVolume(r *request) (outcome, error) {
	volume, err := r.Client.CreateVolume(r.Context(), api.CreateVolume{Name: r.text("name"), From: s.ref(r), Part: r.Value("part")})
	return volumePages.done(r, volume, "is being restored"), err
}

func (s copyKind) instanceForm(r *request) (page, error) {
	return s.form(r, "instance", "create-instances", func(f *restoreForm) ([]string, error) {
		return slices.Concat([]string{"create", "instance"}, flags("--name", f.Name), []string{"--from"}), nil
	})
}

func (s copyKind) createInstance(r *request) (outcome, error) {
	created, err := r.Client.CreateInstances(r.Context(), api.CreateInstances{Name: r.text("name"), From: s.ref(r)})
	switch {
	case err != nil || len(created) == 0:
		return outcome{to: r.Path("instances")}, err
	case created[0].Restore != "":
		return r.restoring(created[0].Restore), nil
	}
	return outcome{to: r.Path("instances", created[0].Name), notice: "Instance " + created[0].Name + " was created."}, nil
}
