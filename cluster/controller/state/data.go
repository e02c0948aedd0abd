package state

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Indexes of the tables of copies.
const (
	ByOriginal   = "original"   // the ids of the subject's instance and volumes
	ByLineage    = "lineage"    // of backups: the LineageKey of each part
	ByRepository = "repository" // of backups
	BySource     = "source"     // of unfinished restores: the id of the copy
)

func subjectIndex[T any](of func(T) cluster.Subject) store.Index[T] {
	return store.Index[T]{Name: ByOriginal, Keys: func(row T) (ids []string) {
		subject := of(row)
		if subject.Instance != nil {
			ids = append(ids, subject.Instance.ID)
		}
		for _, v := range subject.Volumes {
			ids = append(ids, v.ID)
		}
		return ids
	}}
}

func backupLineages(b cluster.Backup) (keys []string) {
	for _, p := range b.Parts {
		keys = append(keys, LineageKey(b.Tenant, b.Subject.LineageOf(p)))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// LineageKey returns the key of a lineage in the index ByLineage. All lineages that derive from one
// base share a key, because the controller does not know an instance's VOLUME directories.
func LineageKey(tenant, lineage string) string {
	base, _, _ := strings.Cut(lineage, ":")
	return tenant + "/" + base
}

// Snapshots hold users' data, so they are never deleted with their tenant.
var Snapshots = own(Noun[cluster.Snapshot]{
	Table:   "snapshots",
	Word:    "snapshot",
	Meta:    func(s cluster.Snapshot) Meta { return Meta{ID: s.ID, Tenant: s.Tenant, Name: s.Name} },
	Bound:   Bound{Rows: 1000, Bytes: 16 << 20},
	Cascade: BlockTenant,
	Indexes: []store.Index[cluster.Snapshot]{
		index(ByNode, func(s cluster.Snapshot) string { return s.Node }),
		index(ByState, func(s cluster.Snapshot) string { return string(s.State) }),
		subjectIndex(func(s cluster.Snapshot) cluster.Subject { return s.Subject }),
	},
	Usage: func(s cluster.Snapshot) cluster.Usage { return cluster.Usage{DiskMiB: s.SizeMiB} },
})

// Deletions have no names, because several may be of subjects with the same name.
var Deletions = own(Noun[cluster.Deletion]{
	Table:   "deletions",
	Word:    "deletion",
	Meta:    deletionMeta,
	Bound:   Bound{Rows: 1000, Bytes: 16 << 20},
	Cascade: DeleteWithTenant,
	Disown:  Purged,
	Indexes: []store.Index[cluster.Deletion]{
		index(ByNode, func(d cluster.Deletion) string { return d.Node }),
		index(ByAwaited, awaitedName),
		subjectIndex(func(d cluster.Deletion) cluster.Subject { return d.Subject }),
	},
})

// Restores stay for a while after they have finished, so that clients see the result.
var Restores = own(Noun[cluster.Restore]{
	Table:   "restores",
	Word:    "restore",
	Meta:    func(r cluster.Restore) Meta { return Meta{ID: r.ID, Tenant: r.Tenant} },
	Bound:   Bound{Rows: 10_000, Bytes: 16 << 20},
	Cascade: DeleteWithTenant,
	Indexes: []store.Index[cluster.Restore]{
		index(ByState, func(r cluster.Restore) string { return string(r.State) }),
		unfinishedRestores,
		index(BySource, func(r cluster.Restore) string {
			if !r.Finished.IsZero() {
				return ""
			}
			return r.Source.ID()
		}),
	},
})

// Repositories are only records: deleting one leaves its backups where they are stored.
var Repositories = own(Noun[cluster.Repository]{
	Table: "repositories",
	Word:  "repository",
	Meta: func(r cluster.Repository) Meta {
		return Meta{ID: r.ID, Tenant: r.Tenant, Name: r.Name, Managed: r.Parent != ""}
	},
	Bound:   Bound{Rows: 16, Bytes: 1 << 20},
	Cascade: DeleteWithTenant,
	Shared:  true,
})

var backupBound = Bound{Rows: 20_000, Bytes: 64 << 20}

var backupIndexes = []store.Index[cluster.Backup]{
	{Name: ByLineage, Keys: backupLineages},
	index(ByRepository, func(b cluster.Backup) string { return b.Repository }),
	index(ByState, func(b cluster.Backup) string { return string(b.State) }),
	subjectIndex(func(b cluster.Backup) cluster.Subject { return b.Subject }),
}

// Backups are an index of the manifests in the repositories.
var Backups = own(Noun[cluster.Backup]{
	Table: "backups",
	Word:  "backup",
	Meta: func(b cluster.Backup) Meta {
		// A tenant that undeletes one of the cluster's backups is charged for the row.
		return Meta{ID: b.ID, Tenant: b.Tenant, Name: b.Name, Managed: b.Managed && b.Undeleted.IsZero()}
	},
	Bound:   backupBound,
	Cascade: DeleteWithTenant,
	Indexes: backupIndexes,
})

// DeletedBackups have left Backups, and are still in their repositories.
var DeletedBackups = own(Noun[cluster.Backup]{
	Table: "deleted-backups",
	Word:  "deleted backup",
	Meta: func(b cluster.Backup) Meta {
		return Meta{ID: b.ID, Tenant: b.Tenant, Name: b.Name, Managed: b.Managed}
	},
	Bound:   backupBound,
	Cascade: DeleteWithTenant,
	Indexes: backupIndexes,
})
