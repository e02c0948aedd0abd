package data

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

var snapshotTest = perKind("Snapshot", snapshot, "A snapshot of %s is taken while it runs, and can be rolled back to.",
	"Takes a snapshot between two writes, and rolls back. Then creates an instance from the snapshot that the rollback has kept.",
	"The snapshot restarts nothing. The instance keeps its address and has the first write, and the new one has the second.")

func snapshot(ctx context.Context, t *bat.T) {
	db := newStore(ctx, t, "monday")
	db.ciao(ctx, "create", "snapshot", "first", "--instance", "db", "--wait")
	db.undisturbed(ctx, "the snapshot")
	db.write(ctx, "tuesday")
	db.rollBack(ctx, "first", "monday")

	restores, err := db.tenant.API.Restores(ctx)
	t.Need(err, "list restores")
	if len(restores) != 1 || restores[0].Kept == "" {
		t.Fatalf("the rollback has kept no snapshot: %+v", restores)
	}
	db.ciao(ctx, "create", "instance", "--from", restores[0].Kept, "--name", "copy", "--wait")
	trial := db.named(ctx, "copy")
	trial.has(ctx, "tuesday", "from the snapshot that the rollback has kept")
	trial.write(ctx, "wednesday")
	db.has(ctx, "monday", "after a write to its copy")
}

func (s store) rollBack(ctx context.Context, to, word string) {
	s.ciao(ctx, "rollback", "instance", s.Name, "--to", to, "--wait")
	now := s.named(ctx, s.Name)
	if now.ID != s.ID || !slices.Equal(now.Addresses, s.Addresses) {
		s.t.Errorf("instance %s at %v has become %s at %v", s.ID, s.Addresses, now.ID, now.Addresses)
	}
	now.has(ctx, word, "after the rollback")
}

var backupTest = perKind("Backup", backup, "A backup of %s outlives its original.",
	"Backs up to a directory between two writes, and rolls back. Then purges the instance and its volume, and creates them from the backup.",
	"Both times the instance has the first write.")

func backup(ctx context.Context, t *bat.T) {
	directory, err := t.BackupDirectory()
	if err != nil {
		t.Skipf("%v", err)
	}
	db := newStore(ctx, t, "monday")
	made := db.backUp(ctx, directory)
	db.undisturbed(ctx, "the backup")
	db.write(ctx, "tuesday")
	db.rollBack(ctx, "latest", "monday")

	db.tenant.Delete(ctx, db.Instance)
	db.tenant.DeleteVolumes(ctx, "notes")
	db.ciao(ctx, "create", "instance", "--from", made.Name, "--wait")
	db.named(ctx, "db").has(ctx, "monday", "from the backup")
}

// backUp creates a directory repository named safe, and returns its first backup.
func (s store) backUp(ctx context.Context, directory string) api.Backup {
	password := s.t.File("password", []byte(s.t.Name("password")))
	s.ciao(ctx, "create", "repository", "safe", directory, "--password-file", password)
	s.ciao(ctx, "backup", "--repository", "safe", "--wait")
	all, err := s.tenant.API.Backups(ctx)
	s.t.Need(err, "list backups")
	all = slices.DeleteFunc(all, func(b api.Backup) bool { return b.Managed }) // those of the whole cluster
	if len(all) != 1 || all[0].State != cluster.CopyReady {
		s.t.Fatalf("the backups are %+v, expected one that is ready", all)
	}
	return all[0]
}

var undeleteTest = perKind("Undelete", undelete, "The deletion of %s can be undone.",
	"Deletes an instance and its volume, and undeletes them. Then deletes both with --purge.",
	"The quota is free at once, and the data comes back. Purged data is not found.")

func undelete(ctx context.Context, t *bat.T) {
	db := newStore(ctx, t, "precious")
	db.ciao(ctx, "delete", "instance", "db", "--wait")
	db.ciao(ctx, "delete", "volume", "notes")
	db.tenant.VolumesGone(ctx, "notes")
	db.tenant.UsesNothing(ctx, "after the deletion")

	db.ciao(ctx, "undelete", "volume", "notes")
	if db.Kind == cluster.KindVM {
		db.ciao(ctx, "undelete", "instance", "db")
	} else { // it had no data of its own
		db.ciao(ctx, "create", "instance", "store", "--name", "db", "--volume", "notes:/mnt")
	}
	db.named(ctx, "db").has(ctx, "precious", "after undelete")

	db.ciao(ctx, "delete", "instance", "db", "--purge", "--wait")
	db.ciao(ctx, "delete", "volume", "notes", "--purge")
	db.tenant.VolumesGone(ctx, "notes")
	t.Ciao(ctx, db.tenant.ID, "undelete", "volume", "notes").Refuses(t, "undelete a purged volume", 3, "notes")
	t.Ciao(ctx, db.tenant.ID, "undelete", "instance", "db").Refuses(t, "undelete a purged instance", 3, "db")
}
