package web

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var snapshotPages = pagesOf(nouns.Snapshots, nounPages{
	word:    "snapshot",
	about:   "A snapshot is a copy of an instance's or a volume's data at one instant. Take one on the page of a volume, or on an instance's tab Data.",
	columns: "name, state, of, size, age",
	watch:   []string{api.ChangeMove},
}, itemHooks[api.Snapshot]{
	progress: func(s api.Snapshot) cluster.CopyProgress { return s.Progress },
	buttons: func(r *request, s api.Snapshot) []button {
		if s.State != cluster.CopyReady {
			return nil
		}
		return append(copyOfSnapshot(s).buttons(r), moveButton(r, "snapshots", s.ID, s.Node, s.Move)...)
	},
})

var backupPages = pagesOf(nouns.Backups, nounPages{
	word:    "backup",
	tabs:    backupTabs,
	about:   "A backup is an encrypted copy of an instance's or a volume's data in a repository, so it survives the loss of a node or of the cluster.",
	columns: "name, state, of, repository, size, age",
}, itemHooks[api.Backup]{
	progress: func(b api.Backup) cluster.CopyProgress { return b.Progress },
	buttons:  func(r *request, b api.Backup) []button { return copyOfBackup(b).buttons(r) },
	fixed:    func(b api.Backup) bool { return b.Managed || b.Tenant == "" },
	loss: func(b api.Backup) string {
		if b.State != cluster.CopyReady {
			return "It is " + string(b.State) + ", and cannot be restored."
		}
		return "It stays in repository " + b.RepositoryName + " for seven days, during which you can undelete it from Deleted backups."
	},
})

// backupTabs are the lists that share the navigation's entry Backups.
var backupTabs = []string{"backups", "repositories", "restores", "deleted-backups"}

func (s *Site) copyRoutes() {
	snapshotPages.register(s)
	backupPages.register(s)
	s.fileRoutes()
	s.deletedBackupRoutes()
	s.page("/t/{tenant}/instances/{name}/data", instanceCopies)
	for _, kind := range []string{"instance", "volume"} {
		s.form("/"+kind+"s/{ref}/snapshot", snapshotForm(kind), takeSnapshot(kind))
	}
}

// dataCopy is a snapshot or a backup.
type dataCopy struct {
	Kind, ID, Name string
	State          cluster.CopyState
	Reason         string
	Progress       cluster.CopyProgress
	Parts          []cluster.Part
	Time           time.Time // when it was taken, or created if that is not known yet
	Of             subject
}

func copyOfSnapshot(s api.Snapshot) dataCopy {
	of := subject{Kind: s.SubjectKind, ID: s.SubjectID, Name: cmp.Or(s.SubjectName, s.SubjectID)}
	return dataCopy{"snapshot", s.ID, s.Name, s.State, s.Reason, s.Progress, s.Parts, cmp.Or(s.Taken, s.Created), of}
}

func copyOfBackup(b api.Backup) dataCopy {
	of := subject{Kind: b.SubjectKind, ID: b.SubjectID, Name: cmp.Or(b.SubjectName, b.SubjectID)}
	return dataCopy{"backup", b.ID, b.Name, b.State, b.Reason, b.Progress, b.Parts, cmp.Or(b.Taken, b.Created), of}
}

func (c dataCopy) buttons(r *request) []button {
	if c.State != cluster.CopyReady || r.Tenant.ID == "" {
		return nil
	}
	all := []button{{Label: "Restore…", Path: r.Path(c.Kind+"s", c.ID, "rollback"), Class: "primary", operation: "rollback-" + c.Of.Kind}}
	if c.hasFiles() {
		all = append(all, button{Label: "Browse files", Path: r.Path(c.Kind+"s", c.Name, "files"), operation: "list-" + c.Kind + "-files"})
	}
	return all
}

// holds reports whether a copy belongs on the page of an instance or volume.
func (c dataCopy) holds(s subject) bool {
	return c.Of.Kind == s.Kind && (c.Of.ID == s.ID || c.Of.Name == s.Name) ||
		s.Kind == "volume" && slices.ContainsFunc(c.Parts, func(p cluster.Part) bool { return p.Volume == s.ID || p.Name == s.Name })
}

// subject is an instance or a volume whose data can be copied.
type subject struct {
	Kind, ID, Name string
	Empty          bool   // it has no data yet
	Lost           bool   // some of its data was on a lost node
	restore        string // id of the restore that it waits for
}

func subjectOfVolume(v api.Volume) subject {
	return subject{"volume", v.ID, nouns.Volumes.Name(v), v.Node == "" && v.Storage != cluster.StorageCeph, v.State == cluster.VolumeLost, v.Restore}
}

func subjectOfInstance(i api.Instance) subject {
	return subject{Kind: "instance", ID: i.ID, Name: i.Name, Lost: nouns.HasLostData(i), restore: i.Restore}
}

func (r *request) findSubject(kind, ref string) (subject, error) {
	if kind == "volume" {
		v, err := r.Client.Volume(r.Context(), ref)
		return subjectOfVolume(v), err
	}
	i, err := r.Client.Instance(r.Context(), ref)
	return subjectOfInstance(i), err
}

// copyList is the data of the template "copies".
type copyList struct {
	Of      subject
	Restore *api.Restore // that it waits for
	Copies  []dataCopy   // newest first
	Omitted int
}

var copyChanges = []string{api.ChangeSnapshot, api.ChangeBackup, api.ChangeRestore}

func (r *request) copiesOf(s subject) (copyList, error) {
	snapshots, err := r.Client.Snapshots(r.Context())
	backups, other := r.Client.Backups(r.Context())
	if err = cmp.Or(err, other); err != nil && !errors.Is(err, cluster.ErrNotFound) { // an older controller has neither
		return copyList{}, err
	}
	all := append(mapped(snapshots, copyOfSnapshot), mapped(backups, copyOfBackup)...)
	all = slices.DeleteFunc(all, func(c dataCopy) bool { return !c.holds(s) })
	sorting.Sort(all, func(a, b dataCopy) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.ID, b.ID)) })
	return copyList{Of: s, Restore: r.awaitedRestore(s.restore), Copies: firstPage(all), Omitted: max(len(all)-pageSize, 0)}, nil
}

// awaitedRestore returns the restore with an id, or nil.
func (r *request) awaitedRestore(id string) *api.Restore {
	if id == "" {
		return nil
	}
	restore, err := r.Client.Restore(r.Context(), id)
	if err != nil { // the page is useful without it
		return nil
	}
	return &restore
}

func instanceCopies(r *request) (page, error) {
	head, p, err := r.instanceTab("data")
	if err != nil {
		return p, err
	}
	volumes, err := r.Client.Volumes(r.Context())
	if err != nil {
		return p, err
	}
	of := subjectOfInstance(head.Instance)
	of.Empty = head.LocalData == "" && len(volumesByInstance(volumes)[head.ID]) == 0
	copies, err := r.copiesOf(of)
	p.template, p.Command = "instance-data.html", r.command("list", "snapshots", "--search", head.Name)
	p.Data, p.watch = map[string]any{"Instance": head, "Copies": copies}, slices.Concat(p.watch, copyChanges, []string{api.ChangeVolume})
	return p, err
}

func snapshotForm(kind string) draw {
	return func(r *request) (page, error) {
		if err := r.need("create-snapshot"); err != nil {
			return page{}, err
		}
		of, err := r.findSubject(kind, r.PathValue("ref"))
		words := []string{"create", "snapshot", "--" + kind, of.Name}
		if name := argument(r.text("name"), ""); name != "" {
			words = append(words, name)
		}
		return page{
			template: "new-snapshot.html",
			Title:    "Take a snapshot of " + of.Name,
			Crumbs:   []link{{Title: capitalized(kind) + "s", Path: r.Path(kind + "s")}, {Title: of.Name, Path: r.Path(kind+"s", of.Name)}},
			Command:  r.command(words...),
			Data:     of,
			watch:    []string{kind},
		}, err
	}
}

func takeSnapshot(kind string) func(*request) (outcome, error) {
	return func(r *request) (outcome, error) {
		wanted := api.CreateSnapshot{Name: r.text("name"), Instance: r.PathValue("ref")}
		if kind == "volume" {
			wanted.Instance, wanted.Volume = "", wanted.Instance
		}
		snapshot, err := r.Client.CreateSnapshot(r.Context(), wanted)
		return snapshotPages.done(r, snapshot, "is being taken"), err
	}
}
