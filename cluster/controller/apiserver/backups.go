package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/data/deletion"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

type updateRepository struct {
	ForTenant
	Named
	Matching
	Body api.UpdateRepository
}

type startBackup struct {
	ForTenant
	Named
	Matching
	Body *api.StartBackup
}

func (s *Server) registerBackups(to audiences) {
	const tag = "repositories"
	serveReads(s, to, state.Repositories, s.repositoryOf)
	handleThing(s, to.tenants, operation("create-repository", http.MethodPost, "/repositories", "Initialize a repository, or attach an existing one read-only", tag),
		s.createRepository, s.repositoryOf)
	handleThing(s, to.tenants, operation("update-repository", http.MethodPatch, "/repositories/{ref}", "Change a repository, or take it over", tag),
		s.updateRepository, s.repositoryOf)
	handleEmpty(s, to.tenants, operation("delete-repository", http.MethodDelete, "/repositories/{ref}", "Forget a repository; its backups stay where they are stored", tag),
		s.deleteRepository)
	handleThing(s, to.tenants, action("start-backup", "/repositories/{ref}/backup", "Back up to a repository now", tag), s.startBackup, s.repositoryOf)
	handleThing(s, to.tenants, action("verify-repository", "/repositories/{ref}/verify", "Read and check all data of a repository", tag),
		changing(s.config.Controller.VerifyRepository), s.repositoryOf)

	serveReads(s, to, state.Backups, s.backupOf)
	handleEmpty(s, to.tenants, operation("delete-backup", http.MethodDelete, "/backups/{ref}", "Delete a backup, or cancel an unfinished one", "backups"),
		s.deleteBackup)

	serveReads(s, to, state.DeletedBackups, s.backupOf)
	handleThing(s, to.tenants, action("undelete-backup", "/deleted-backups/{ref}/undelete", "Bring back a deleted or expired backup", "deleted-backups"),
		changing(s.config.Controller.UndeleteBackup), s.backupOf)
	handleEmpty(s, to.tenants, operation("delete-deleted-backup", http.MethodDelete, "/deleted-backups/{ref}", "Erase a deleted backup now", "deleted-backups"),
		deleting(s.config.Controller.PurgeBackup))
}

func (s *Server) deleteBackup(ctx context.Context, in *removal) error {
	in.note(ctx)
	b, err := s.config.Controller.DeleteBackup(ctx, scopeOf(ctx), in.Ref, backup.Removal{Purge: in.Purge, Operator: callerOf(ctx).Operator}, in.match()...)
	if err == nil && b.State == cluster.CopyDeleted {
		tellUndo(ctx, deletion.Kept, api.Undo{Type: "backup", Name: b.Name, How: api.UndoPlain})
	}
	return err
}

func (s *Server) createRepository(ctx context.Context, in *creation[api.CreateRepository]) (cluster.Repository, error) {
	if in.Body.Cluster {
		return s.createClusterRepository(ctx, in.Body)
	}
	if scopeOf(ctx) == usecase.Operator {
		return cluster.Repository{}, fmt.Errorf("%w: an operator must say for which tenant, with --tenant, or back up all of them with --cluster", cluster.ErrInvalid)
	}
	return s.config.Backups.Create(ctx, newRepository(ctx, in.Body), settingsOf(in.Body.RepositorySettings))
}

func newRepository(ctx context.Context, request api.CreateRepository) cluster.Repository {
	return cluster.Repository{Tenant: scopeOf(ctx), Name: request.Name, Address: request.Address, Trusted: callerOf(ctx).Operator}
}

func (s *Server) updateRepository(ctx context.Context, in *updateRepository) (cluster.Repository, error) {
	callOf(ctx).noteFlag("--keep", in.Body.Keep != nil)
	callOf(ctx).noteFlag("--take-over", in.Body.TakeOver)
	callOf(ctx).noteFlag("--purge", in.Body.Purge)
	settings := settingsOf(in.Body.RepositorySettings)
	settings.Purge = in.Body.Purge
	if r, whole := s.clusterRepository(ctx, in.Ref); whole {
		return s.updateClusterRepository(ctx, r, in, settings)
	}
	return s.config.Backups.Update(ctx, scopeOf(ctx), in.Ref, settings, in.Body.TakeOver, repositoryMatches(in.Matching))
}

func (s *Server) deleteRepository(ctx context.Context, in *changeOfTenant) error {
	if r, whole := s.clusterRepository(ctx, in.Ref); whole {
		if err := repositoryMatches(in.Matching)(r); err != nil {
			return err
		}
		return s.config.ClusterBackups.Delete(ctx, r)
	}
	return s.config.Backups.Delete(ctx, scopeOf(ctx), in.Ref, repositoryMatches(in.Matching))
}

func (s *Server) startBackup(ctx context.Context, in *startBackup) (cluster.Repository, error) {
	only := cmp.Or(in.Body, &api.StartBackup{})
	return s.config.Controller.StartBackup(ctx, scopeOf(ctx), in.Ref, only.Instances, only.Volumes, in.match()...)
}

func repositoryMatches(m Matching) backup.Precondition {
	return func(found cluster.Repository) error {
		return usecase.CheckMatch("repository", found.Name, found, m.match())
	}
}

func settingsOf(s api.RepositorySettings) backup.Settings {
	return backup.Settings{
		Password:    s.Password,
		Credentials: (*backup.Credentials)(s.Credentials),
		CA:          s.CA,
		Schedule:    s.Schedule,
		TimeZone:    s.TimeZone,
		Keep:        s.Keep,
	}
}

func (s *Server) repositoryOf(r cluster.Repository) api.Repository {
	now := time.Now().UTC()
	return api.Repository{
		ID:          r.ID,
		Name:        r.Name,
		Tenant:      r.Tenant,
		Address:     r.Address,
		Trusted:     r.Trusted,
		Managed:     r.Parent != "",
		ReadOnly:    r.ReadOnly,
		State:       r.State,
		Created:     r.Created,
		Schedule:    r.Schedule,
		TimeZone:    r.TimeZone,
		Keep:        r.Keep,
		Next:        cmp.Or(backup.Due(r, now)),
		Run:         r.Run,
		Previous:    r.Previous,
		Succeeded:   r.Succeeded,
		Overdue:     backup.Overdue(r, now),
		Verified:    r.Verified,
		VerifiedAll: r.VerifiedAll,
		Verifying:   r.Verifying,
		Damage:      r.Damage,
		Progress:    r.Progress,
		Reason:      r.Reason,
		Warnings:    r.Warnings,
		Expired:     r.Expired,
		Attention:   s.survey().Repository(r),
	}
}

func (s *Server) backupOf(b cluster.Backup) api.Backup {
	repository := s.config.Backups.RepositoryOf(b)
	kind, id, name := b.Subject.Identify()
	if b.State == cluster.CopyReady && repository.Damage != "" {
		b.Reason = "its repository is damaged, so it may not be restorable"
	}
	var expires time.Time
	if !b.Deleted.IsZero() {
		expires = backup.Deadline(repository, b.Deleted)
	}
	return api.Backup{
		ID:             b.ID,
		Name:           b.Name,
		Tenant:         b.Tenant,
		Repository:     b.Repository,
		RepositoryName: repository.Name,
		Address:        repository.Address,
		Managed:        b.Managed,
		Run:            b.Run,
		State:          b.State,
		Reason:         b.Reason,
		Progress:       b.Progress,
		SubjectKind:    kind,
		SubjectID:      id,
		SubjectName:    name,
		Parts:          append([]cluster.Part{}, b.Parts...),
		Manifest:       b.Manifest,
		Stored:         b.Stored,
		Warnings:       b.Warnings,
		Created:        b.Created,
		Taken:          b.Taken,
		Kept:           backup.Exemption(b, time.Now()),
		Deleted:        b.Deleted,
		Expires:        expires,
	}
}

// redactRepository hides text that may quote a hook's output, a file name or a workload.
func redactRepository(r api.Repository) api.Repository {
	for _, run := range []*cluster.BackupRun{&r.Run, &r.Previous} {
		run.Missed = each(run.Missed, hidden)
	}
	r.Warnings, r.Attention = each(r.Warnings, hidden), redactConcern(r.Attention)
	return r
}

func redactBackup(b api.Backup) api.Backup {
	b.Reason, b.Warnings = hidden(b.Reason), each(b.Warnings, hidden)
	return b
}

// reportBackups reports the repositories that need attention.
func (s *Server) reportBackups(r metrics.Report) {
	now := s.config.Backups.Health()
	r.Gauge("ciao_controller_repositories", "Repositories for backups.")(float64(now.All))
	r.Gauge("ciao_controller_overdue_repositories", "Repositories without a complete backup since a scheduled time.")(float64(now.Overdue))
	r.Gauge("ciao_controller_failing_repositories", "Repositories whose last run missed something, or whose maintenance fails.")(float64(now.Failing))
	r.Gauge("ciao_controller_damaged_repositories", "Repositories in which verification or a restore has found damage.")(float64(now.Damaged))
}
