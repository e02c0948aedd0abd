package web

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var deletedBackupPages = pagesOf(nouns.DeletedBackups, nounPages{
	word:       "deleted backup",
	tabs:       backupTabs,
	about:      "Backups that you delete, or that retention no longer keeps, appear here for seven days, and can be undeleted.",
	columns:    "name, state, of, repository, age, expires",
	deleteVerb: "Purge",
}, itemHooks[api.Backup]{
	buttons: func(r *request, b api.Backup) []button {
		if r.Tenant.ID == "" || b.State != cluster.CopyDeleted {
			return nil
		}
		return []button{{Label: "Undelete", Path: r.Path("deleted-backups", b.ID, "undelete"), Post: true, Class: "primary", operation: "undelete-backup"}}
	},
	fixed: func(b api.Backup) bool { return b.Managed || b.State != cluster.CopyDeleted },
	loss: func(b api.Backup) string {
		return "It is erased from repository " + b.RepositoryName + " now. This cannot be undone."
	},
})

func (s *Site) deletedBackupRoutes() {
	deletedBackupPages.register(s)
	s.action("/t/{tenant}/deleted-backups/{ref}/undelete", undeleteBackup, deletedBackupPages.detail)
}

func undeleteBackup(r *request) (outcome, error) {
	b, err := r.Client.UndeleteBackup(r.Context(), r.PathValue("ref"))
	return backupPages.done(r, b, "is back"), err
}
