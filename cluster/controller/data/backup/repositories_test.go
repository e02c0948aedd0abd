package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestRefusedRepositoryLeavesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(Settings{})
		for _, c := range []struct {
			name, address string
			edit          func(*Settings)
			class         error
			says          string
		}{
			{"offsite", bucket + "2", nil, cluster.ErrExists, "offsite"},
			{"cluster.vault", bucket + "2", nil, cluster.ErrInvalid, "name"},
			{"new", "/mnt/backup", nil, cluster.ErrPermission, "operator"},
			{"new", "sftp:host:/backup", nil, cluster.ErrInvalid, "s3:https://"},
			{"new", bucket + "/data/inner", nil, cluster.ErrConflict, "overlaps"},
			{"new", bucket, func(s *Settings) { s.Password = new("another-password") }, cluster.ErrInvalid, "password [hidden] is wrong"},
			{"new", bucket + "2", func(s *Settings) { s.Password = new("two\nlines") }, cluster.ErrInvalid, "one line"},
			{"new", bucket + "2", func(s *Settings) { s.Password = nil }, cluster.ErrInvalid, "password"},
			{"new", bucket + "2", func(s *Settings) { s.Credentials = nil }, cluster.ErrInvalid, "credentials"},
			{"new", bucket + "2", func(s *Settings) { s.CA = new("text") }, cluster.ErrInvalid, "PEM"},
			{"new", bucket + "2", func(s *Settings) { s.Schedule = new("nightly") }, cluster.ErrInvalid, "schedule"},
			{"new", bucket + "2", func(s *Settings) { s.TimeZone = new("Local") }, cluster.ErrInvalid, "time_zone"},
			{"new", bucket + "2", func(s *Settings) { s.Keep = &cluster.Retention{Daily: -1} }, cluster.ErrInvalid, "keep.daily"},
		} {
			settings := access(Settings{})
			if c.edit != nil {
				c.edit(&settings)
			}
			_, err := w.Create(w.t.Context(), cluster.Repository{Tenant: red, Name: c.name, Address: c.address}, settings)
			w.refused(err, c.class, c.says)
			w.storage.With(c.address, func(r *backuptest.Repository) {
				w.check(r == nil || c.address == bucket, "%s was initialized", c.address)
			})
		}
		w.check(state.Repositories.Len(w.Store.Latest()) == 1, "a row was left")
	})
}

func TestSecretsAreSealedAndTested(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.create(Settings{})
		text, _ := json.Marshal(r)
		for _, secret := range []string{password, secretKey} {
			w.check(!bytes.Contains(append(text, r.Sealed...), []byte(secret)), "the row holds %s", secret)
		}
		_, err := w.Update(w.t.Context(), red, "offsite", Settings{Password: new("another-password"), Schedule: new("@daily")}, false, anyVersion)
		w.refused(err, cluster.ErrInvalid, "wrong")
		w.check(w.repository().Schedule == "" && bytes.Equal(w.repository().Sealed, r.Sealed), "a refused update changed the row")
		r, err = w.Update(w.t.Context(), red, "offsite", Settings{Credentials: &Credentials{AccessKeyID: "id", SecretAccessKey: "new"}}, false, anyVersion)
		require.NoError(w.t, err)
		opened, err := w.Vault.OpenRepository(r)
		w.check(err == nil && opened.ID == r.ID && opened.Access == task.Access{Password: password, AccessKeyID: "id", SecretAccessKey: "new"}, "%+v, %v", opened, err)
		r.Address = "s3:https://elsewhere.example.com/shop"
		_, err = w.Vault.OpenRepository(r)
		w.refused(err, cluster.ErrConflict, "encrypted")
	})
}

func TestAttachAndTakeOver(t *testing.T) {
	inWorld(t, func(first *world) {
		keep := Settings{Schedule: new("0 */6 * * *"), Keep: &cluster.Retention{Last: 3}}
		first.volume("data", "a", in(first.instance("db", "a", ownData)))
		first.create(keep)
		first.pass(30 * time.Hour)

		second := newWorld(first.t, first.storage)
		second.volume("own", "a")
		r := second.create(Settings{Schedule: keep.Schedule, Keep: &cluster.Retention{Last: 1}})
		second.check(r.ReadOnly && r.State == cluster.CopyReady && len(r.Warnings) == 0, "attached: %+v", r)
		second.expect(slices.Repeat([]string{"instance db: /image-data data"}, 5)...) // only the first cluster knows which are deleted
		second.refused(second.request(), cluster.ErrConflict, "--take-over")
		second.refused(second.deleteBackup(second.backups()[0].ID), cluster.ErrConflict, "--take-over")
		second.pass(Week + 30*time.Minute)
		second.check(second.tasks(func(r task.Request) bool { return r.Backup != nil }) == 0 && second.Health().Overdue == 1, "it wrote, or is silent about not doing so")
		second.check(len(second.backups()) == first.stored() && time.Since(second.backups()[0].Taken) < Week+day, "its list is not current")

		// Once the second cluster has written a backup, the first deletes nothing more.
		_, err := second.Update(first.t.Context(), red, "offsite", Settings{Keep: &cluster.Retention{}}, true, anyVersion)
		require.NoError(first.t, err)
		second.run()
		second.pass(day + time.Hour)
		first.check(first.repository().ReadOnly && len(first.events("RepositoryYielded")) == 1, "the first still writes")
		first.check(!slices.ContainsFunc(first.backups(), func(b cluster.Backup) bool { return b.State != cluster.CopyReady }), "it still wants to delete")
		second.check(!second.repository().ReadOnly && len(second.events("BackupsVanished")) == 0, "the second: %q", second.events("BackupsVanished"))
	})
}

func TestOneRowWritesToAnAddress(t *testing.T) {
	inWorld(t, func(w *world) {
		data := w.volume("data", "a")
		w.create(Settings{})
		w.run()
		r, err := w.Create(w.t.Context(), cluster.Repository{Tenant: blue, Name: "copy", Address: "s3:https://S3.example.com:443/shop/"}, access(Settings{}))
		require.NoError(w.t, err)
		w.pass(time.Minute)
		_, err = w.Update(w.t.Context(), blue, "copy", Settings{}, true, anyVersion)
		w.refused(err, cluster.ErrConflict, "another owner")
		copies := slices.Collect(state.Backups.By(w.Store.Latest(), state.ByRepository, r.ID))
		if len(copies) != 1 || copies[0].Tenant != blue || has(copies[0].Subject.Volumes, data.ID) || containsVolume(copies[0], data.ID) {
			t.Fatalf("the other tenant's index: %+v", copies)
		}
		w.expect("volume data: data")

		end := w.restore(w.backups()[0], cluster.CopyPending)
		w.refused(w.Delete(w.t.Context(), red, "offsite", anyVersion), cluster.ErrConflict, "being restored")
		end()
		w.refused(w.Delete(w.t.Context(), blue, w.id, anyVersion), cluster.ErrNotFound, "")
		require.NoError(w.t, w.Delete(w.t.Context(), red, "offsite", anyVersion))
		w.check(w.stored() == 1 && len(w.backups()) == 0 && w.repository().ID == "", "a deletion must drop only the rows")
		_, err = w.Update(w.t.Context(), blue, "copy", Settings{}, true, anyVersion)
		require.NoError(w.t, err)
	})
}

func TestVanishedBackupsAreLoud(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{})
		w.run()
		w.storage.With(bucket, func(r *backuptest.Repository) {
			clear(r.Manifests)
			r.Manifests["x"] = task.Manifest{Snapshot: "0123456789"}
		})
		w.pass(3 * day)
		w.check(len(w.backups()) == 0 && len(w.events("BackupsVanished")) == 1 && len(w.repository().Warnings) == 1, "%+v", w.repository())
	})
}

func TestManagedRepository(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		child := w.create(Settings{Keep: &cluster.Retention{Last: 1}})
		child.Name, child.Parent = "cluster.vault", uuid.NewString()
		w.write(func(tx store.Tx) error {
			require.NoError(w.t, state.Repositories.Update(tx, child))
			return state.SetAllowances(tx, red, map[string]cluster.Limit{"stored_backups": 0, "stored_repositories": 1})
		})
		w.run()
		w.run()
		w.expect("volume data: data", "volume data: data")
		_, err := w.Update(w.t.Context(), red, child.Name, Settings{Schedule: new("")}, false, anyVersion)
		for _, err := range []error{err, w.Delete(w.t.Context(), red, child.Name, anyVersion), w.deleteBackup(w.backups()[0].ID)} {
			w.refused(err, cluster.ErrPermission, "whole cluster")
		}
		asOperator := func(tx store.Tx, b *cluster.Backup) error { return Delete(tx, b, Removal{Operator: true}) }
		last := w.backups()[0]
		w.refused(w.apply(asOperator, last), cluster.ErrPermission, "whole cluster")
		last.Lost = lineagesOf(last)
		require.NoError(w.t, w.apply(asOperator, last))
		w.refused(w.apply(Purge, w.deleted()[0]), cluster.ErrPermission, "whole cluster")
		w.refused(w.apply(Undelete, w.deleted()[0]), cluster.ErrOverQuota, "stored_backups")
		_, err = w.Create(w.t.Context(), cluster.Repository{Tenant: red, Name: "vault", Address: bucket + "2"}, access(Settings{}))
		require.NoError(w.t, err)
		_, err = w.Create(w.t.Context(), cluster.Repository{Tenant: red, Name: "third", Address: bucket + "3"}, access(Settings{}))
		w.refused(err, cluster.ErrOverQuota, "1 repositories")
	})
}

func sampleManifest() task.Manifest {
	const instance, volume = "aaaaaaaa-0000-4000-8000-000000000001", "aaaaaaaa-0000-4000-8000-000000000002"
	return task.Manifest{
		Version: 1, ID: uuid.NewString(), Name: "db-1", Snapshot: "0123456789abcdef", Taken: time.Now(),
		Subject: cluster.Subject{
			Instance: &cluster.Instance{
				ID: instance, Name: "db", Tenant: blue, Node: "a", Kind: cluster.KindContainer,
				Spec: cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "busybox"}.WithDefaults(),
			},
			Volumes: []cluster.Volume{{ID: volume, Tenant: blue, Node: "a", SizeMiB: 1, Instance: instance, Place: cluster.VolumePlace{Target: "/data"}}},
		},
		Parts: []cluster.Part{{ID: "abcdef0123456789", Role: cluster.PartVolume, Volume: volume, Content: cluster.ContentFiles}},
	}
}

func TestManifestsAreValidated(t *testing.T) {
	none := func(string) bool { return false }
	b, err := backupIn(sampleManifest(), red, none)
	require.NoError(t, err)
	// Lineages survive, so that a reattached repository still matches. They refer to no row.
	original := sampleManifest().Subject
	if b.Subject.LineageOf(b.Parts[0]) != original.Volumes[0].ID || b.Subject.Instance.Lineages.Base != original.Instance.ID {
		t.Errorf("it has other lineages: %+v", b.Subject)
	}
	b.Subject.Volumes[0].Lineage, b.Subject.Instance.Lineages.Base = "", ""
	if text, _ := json.Marshal(b); bytes.Contains(text, []byte(blue)) || bytes.Contains(text, []byte("aaaaaaaa-")) || bytes.Contains(text, []byte(`"node"`)) {
		t.Errorf("it keeps what belongs to another tenant or cluster: %s", text)
	}
	if v := b.Subject.Volumes[0]; !containsVolume(b, v.ID) || len(v.PlacesIn(b.Subject.Instance.ID)) != 1 {
		t.Errorf("the new ids do not match: %+v", b)
	}
	for says, edit := range map[string]func(*task.Manifest){
		"upgrade":         func(m *task.Manifest) { m.Version = 2 },
		"damaged":         func(m *task.Manifest) { m.Version = 0 },
		"id: ":            func(m *task.Manifest) { m.ID = "../x" },
		"name: ":          func(m *task.Manifest) { m.Name = "\x1b[2J" },
		"taken":           func(m *task.Manifest) { m.Taken = time.Time{} },
		"subject: ":       func(m *task.Manifest) { m.Subject = cluster.Subject{} },
		"kind":            func(m *task.Manifest) { m.Subject.Instance.Kind = cluster.KindCNCI },
		"spec.":           func(m *task.Manifest) { m.Subject.Instance.Spec.OnExit = "explode" },
		"target":          func(m *task.Manifest) { m.Subject.Volumes[0].Place.Target = "../etc" },
		"parts[0].id":     func(m *task.Manifest) { m.Parts[0].ID = "--help" },
		"parts[0].volume": func(m *task.Manifest) { m.Parts[0].Volume = uuid.NewString() },
		"malformed":       func(m *task.Manifest) { m.Parts[0].Bytes = -1 },
		"repeated":        func(m *task.Manifest) { m.Parts = append(m.Parts, m.Parts[0]) },
		"more than":       func(m *task.Manifest) { m.Parts = make([]cluster.Part, 1000) },
	} {
		m := sampleManifest()
		edit(&m)
		if _, err := backupIn(m, red, none); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}
}
