package data

import (
	"context"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster/api"
)

func tenants(ctx context.Context, t *bat.T) {
	directory, noBackups := t.BackupDirectory()
	db := newStore(ctx, t, "private")
	var taken api.Snapshot
	db.ciao(ctx, "create", "snapshot", "private", "--instance", "db", "--wait", "-o", "json").JSON(t, "take a snapshot", &taken)
	owned := map[string][]string{"snapshot": {taken.Name, taken.ID}}
	if noBackups != nil {
		t.NotCheckedf("backups and repositories: %v", noBackups)
	} else {
		made := db.backUp(ctx, directory)
		owned["backup"], owned["repository"] = []string{made.Name, made.ID}, []string{made.Repository}
	}
	db.tenant.Delete(ctx, db.Instance)
	db.ciao(ctx, "delete", "volume", "notes")
	db.tenant.VolumesGone(ctx, "notes")
	deletion, err := db.tenant.API.Deletion(ctx, "notes")
	t.Need(err, "show the deletion")
	owned["deletion"] = []string{deletion.ID}

	other := newStranger(ctx, t)
	for _, nouns := range []string{"snapshots", "backups", "repositories", "deletions"} {
		if listed := t.CiaoAs(ctx, other.User, "list", nouns, "-o", "json").Works(t, "list "+nouns).Out; strings.Contains(listed, db.tenant.ID) {
			t.Errorf("another tenant sees the %s: %s", nouns, listed)
		}
	}
	for noun, refs := range owned {
		for _, ref := range refs {
			other.misses(ctx, ref, "show", noun, ref)
			other.misses(ctx, ref, "delete", noun, ref)
		}
	}
	for _, ref := range append(owned["snapshot"], owned["backup"]...) {
		other.misses(ctx, ref, "create", "volume", "loot", "--from", ref)
		other.misses(ctx, ref, "create", "instance", "--from", ref)
		other.misses(ctx, ref, "rollback", "volume", "notes", "--to", ref)
	}
	for _, ref := range []string{deletion.Name, deletion.ID, deletion.Original} {
		other.misses(ctx, ref, "undelete", "volume", ref, "--as", "loot")
	}
	for _, ref := range owned["repository"] {
		other.misses(ctx, ref, "backup", "--repository", ref)
	}

	for noun, refs := range owned {
		db.ciao(ctx, "show", noun, refs[0])
	}
}

// stranger is a member of another tenant, which has a volume with the same name.
type stranger struct {
	bat.User
	t *bat.T
}

func newStranger(ctx context.Context, t *bat.T) stranger {
	tenant := t.Tenant(ctx)
	tenant.Volume(ctx, api.CreateVolume{Name: "notes", SizeMiB: volumeMiB})
	return stranger{tenant.User(ctx), t}
}

// misses checks that a command reports ref as not found.
func (s stranger) misses(ctx context.Context, ref string, args ...string) {
	s.t.CiaoAs(ctx, s.User, args...).Refuses(s.t, strings.Join(args, " "), 3, ref)
}
