package clusterbackup

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func TestNightlyRunCoversLaterTenants(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(nil)
		w.volume(w.tenant("blue"))
		w.volume(w.tenant("green"))
		w.tenant("empty")
		if r := w.after(24 * time.Hour); r.Run.Number != 1 || r.Run.Result != cluster.BackupSucceeded || r.Run.Done != 2 || r.Succeeded.Hour() != 2 {
			w.Fatalf("after a day the repository is %+v", r)
		}
		tenants := w.archives()[0].Tenants
		if len(tenants) != 2 || tenants[0].Password == tenants[1].Password {
			w.Fatalf("the archive has the tenants %+v, want two with their own passwords", tenants)
		}
		for _, tenant := range tenants {
			if r := w.repositories[bucket+"/"+tenant.Folder]; r.password != tenant.Password || len(tenant.Backups) != 1 || len(r.manifests) != 1 {
				w.Errorf("the archive does not lead to the backup of %+v", tenant)
			}
		}
	})
}

func TestFailedTenantMakesTheRunPartial(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(&cluster.Retention{Last: 1})
		blue := w.tenant("blue")
		w.volume(blue)
		w.backUp()
		first := w.archives()[0]
		w.toggleFailure(blue)
		run := w.backUp()
		if run.Result != cluster.BackupPartial || len(run.Missed) != 1 || !strings.HasPrefix(run.Missed[0], "tenant blue, volume ") {
			w.Errorf("the run is %+v", run)
		}
		archives := w.archives()
		if len(archives) != 2 || !archives[1].Taken.After(first.Taken) || archives[1].Tenants[0].Backups[0].ID != first.Tenants[0].Backups[0].ID {
			w.Errorf("the archives are %+v, want a new one with the earlier backup", archives)
		}
	})
}

func TestMissingRepositoryIsNotCreatedAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(nil)
		w.volume(w.tenant("blue"))
		clear(w.repositories)
		if run := w.backUp(); run.Result != cluster.BackupFailed || len(w.repositories) > 0 {
			w.Errorf("the run is %+v, and has created %d repositories", run, len(w.repositories))
		}
	})
}

// Despite failures, deletions and leader changes, the backups that a stored archive needs are kept,
// and all others are deleted.
func TestRetentionKeepsWhatArchivesNeed(t *testing.T) {
	require.Slow(t)
	for seed := range uint64(3) {
		inWorld(t, func(w *world) {
			random := rand.New(rand.NewPCG(seed, 0))
			w.create(&cluster.Retention{Daily: 2, Weekly: 2})
			tenants := []string{w.tenant("blue"), w.tenant("green")}
			volumes := []cluster.Volume{w.volume(tenants[0]), w.volume(tenants[1])}
			for day := range 16 {
				tenant := tenants[random.IntN(2)]
				switch k := random.IntN(len(volumes)); {
				case random.IntN(3) == 0:
					w.toggleFailure(tenant)
				case len(volumes) > 1 && random.IntN(2) == 0:
					w.update(func(tx store.Tx) error { return state.Volumes.Remove(tx, volumes[k]) })
					volumes = slices.Delete(volumes, k, k+1)
				default:
					volumes = append(volumes, w.volume(tenant))
				}
				lapse := 2*time.Hour + time.Duration(random.IntN(120))*time.Second // often during the run
				w.after(lapse)
				w.stop()
				w.lead()
				if r := w.after(24*time.Hour - lapse); r.Run.Number != uint64(day+1) || r.Run.Unfinished() || r.Reason != "" {
					w.Fatalf("seed %d, day %d: the repository is %+v", seed, day, r)
				}
				archives, needed, stored := w.archives(), map[string]bool{}, w.storedBackups()
				for _, archive := range archives {
					for _, tenant := range archive.Tenants {
						for _, b := range tenant.Backups {
							if needed[b.ID] = true; stored[b.ID] != bucket+"/"+tenant.Folder {
								w.Fatalf("seed %d, day %d: the archive of %s has lost backup %s", seed, day, archive.Taken, b.Name)
							}
						}
					}
				}
				if kept := len(archives) - len(w.after(0).Expired); len(stored) != len(needed) || kept > 3 || kept < min(day+1, 2) || len(archives) > 11 {
					w.Fatalf("seed %d, day %d: %d archives need %d backups, and %d are stored", seed, day, len(archives), len(needed), len(stored))
				}
			}
		})
	}
}

func (w *world) expectCounts(archives, expired, listed, deleted int) {
	w.Helper()
	r := w.after(time.Minute)
	got := [5]int{len(w.archives()), len(r.Expired), state.Backups.Len(w.Store.Latest()), state.DeletedBackups.Len(w.Store.Latest()), len(w.storedBackups())}
	if want := [5]int{archives, expired, listed, deleted, listed + deleted}; got != want || r.Reason != "" {
		w.Fatalf("stored and expired archives, and listed, deleted and stored backups: got %v, want %v; %s", got, want, r.Reason)
	}
}

func (w *world) set(settings backup.Settings) {
	w.Helper()
	_, err := w.Update(w.Context(), w.after(0), settings, false)
	require.NoError(w, err)
}

func TestExpiredArchiveStaysForAWeek(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(nil)
		w.set(backup.Settings{Schedule: new("")})
		w.volume(w.tenant("blue"))
		for range 4 {
			w.backUp()
		}
		w.expectCounts(4, 1, 3, 1)
		w.after(backup.Week - 2*time.Hour)
		w.backUp()
		w.expectCounts(5, 2, 3, 2)
		w.after(2 * time.Hour)
		w.backUp()
		w.expectCounts(5, 2, 3, 2)

		// A wider policy keeps them again, with the backups that they need.
		w.set(backup.Settings{Keep: &cluster.Retention{Last: 9}})
		w.after(2 * backup.Week)
		w.backUp()
		w.expectCounts(6, 0, 4, 2)
		w.set(backup.Settings{Keep: &cluster.Retention{Last: 1}, Purge: true})
		w.expectCounts(1, 0, 1, 0)
		w.backUp()
		w.expectCounts(2, 1, 1, 1)
	})
}

func TestLastBackupOfLostDataOutlivesItsArchives(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(&cluster.Retention{Last: 1})
		v := w.volume(w.tenant("blue"))
		w.backUp()
		v.State = cluster.VolumeLost
		w.update(func(tx store.Tx) error { return state.Volumes.Put(tx, v) })
		w.backUp()
		w.update(func(tx store.Tx) error { return state.Volumes.Remove(tx, v) })
		w.backUp()
		w.set(backup.Settings{Purge: true})
		w.expectCounts(1, 0, 1, 0)
	})
}

func TestDamagedArchiveDeletesNoBackup(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(&cluster.Retention{Last: 2})
		w.volume(w.tenant("blue"))
		w.backUp()
		w.backUp()
		vault := w.repositories[bucket]
		vault.files[vault.archives[1].ID] = []byte("{")
		w.backUp()
		if r, backups := w.after(0), state.Backups.Len(w.Store.Latest()); backups != 3 || r.Reason == "" {
			w.Errorf("%d backups are left, and the repository says %q", backups, r.Reason)
		}
	})
}

func TestNewCredentialsReachTheTenants(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.create(nil)
		w.volume(w.tenant("blue"))
		w.backUp()
		w.secretKey = "second"
		if _, err := w.Update(w.Context(), r, backup.Settings{Credentials: credentials("wrong")}, false); !errors.Is(err, restic.ErrCredentials) {
			w.Errorf("wrong credentials: %v", err)
		}
		_, err := w.Update(w.Context(), r, backup.Settings{Credentials: credentials("second")}, false)
		require.NoError(w, err)
		if opened, _ := w.Vault.OpenRepository(childrenOf(w.Store.Latest(), r.ID)[0]); opened.Access.SecretAccessKey != "second" {
			w.Error("the tenant's repository has the old credentials")
		}
	})
}

func TestOnlyOneClusterWrites(t *testing.T) {
	stranger, err := certs.NewAuthority("other", 0)
	require.NoError(t, err)
	inWorld(t, func(w *world) {
		w.create(nil)
		w.backUp()
		settings := backup.Settings{Password: new("sesame"), Credentials: credentials("first")}
		if _, err := newWorld(w.T, stranger, w.server).Create(w.Context(), "vault", bucket, settings); !errors.Is(err, cluster.ErrConflict) {
			w.Errorf("another cluster creates the repository: %v", err)
		}
		copied := newWorld(w.T, w.Keys, w.server)
		r := copied.create(nil)
		if !r.ReadOnly {
			w.Error("a copy of the cluster may write at once")
		}
		_, err := copied.Update(w.Context(), r, backup.Settings{}, true)
		require.NoError(w, err)
		copied.backUp()
		if run := w.backUp(); run.Result != cluster.BackupFailed || !w.after(0).ReadOnly || len(w.archives()) != 2 {
			w.Errorf("the first cluster has not yielded: %+v", run)
		}
	})
}

func TestDeletedRepositoryCanBeAttachedAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.create(nil)
		w.volume(w.tenant("blue"))
		w.backUp()
		require.NoError(w, w.Delete(w.Context(), r))
		if w.after(time.Minute); state.Repositories.Len(w.Store.Latest())+state.Backups.Len(w.Store.Latest()) > 0 {
			w.Fatal("rows are left")
		}
		_, err := w.Update(w.Context(), w.create(nil), backup.Settings{}, true)
		require.NoError(w, err)
		if run := w.backUp(); run.Result != cluster.BackupSucceeded || state.Backups.Len(w.Store.Latest()) != 2 {
			w.Errorf("the run is %+v, with %d backups", run, state.Backups.Len(w.Store.Latest()))
		}
	})
}

func TestVerificationCoversTheTenants(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(nil)
		blue := w.tenant("blue")
		w.volume(blue)
		w.backUp()
		verify := func() cluster.Repository {
			r := w.after(time.Second)
			w.update(func(tx store.Tx) error { return backup.Verify(tx, &r) })
			return w.after(time.Minute)
		}
		intact := verify()
		delete(w.repositories, bucket+"/"+folderOf(blue))
		if r := verify(); intact.VerifiedAll.IsZero() || r.VerifiedAll != intact.VerifiedAll || r.Verifying || !strings.Contains(r.Reason, "tenant blue") {
			w.Errorf("verified at %s, and then %+v", intact.VerifiedAll, r)
		}
	})
}

func TestDirectoryThatANodeLacksIsRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		w.node("blind")
		directory := filepath.Join(w.TempDir(), "vault")
		_, err := w.Create(w.Context(), "vault", directory, backup.Settings{Password: new("sesame")})
		if _, left := os.Stat(directory); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "on blind as") || left == nil {
			w.Errorf("%v; the directory: %v", err, left)
		}
	})
}

func TestProofIsOfOneRequestAndOneKey(t *testing.T) {
	stranger, err := certs.NewAuthority("other", 0)
	require.NoError(t, err)
	inWorld(t, func(w *world) {
		proof, _ := Prove(w.Keys, "here")
		foreign, _ := Prove(stranger, "here")
		require.NoError(w, w.CheckProof("here", proof))
		for _, err := range []error{w.CheckProof("there", proof), w.CheckProof("here", foreign), w.CheckProof("here", "")} {
			if !errors.Is(err, cluster.ErrPermission) {
				w.Errorf("a wrong proof: %v", err)
			}
		}
	})
}

func TestNoRunToADamagedRepositorySucceeds(t *testing.T) {
	r := cluster.Repository{Damage: damaged}
	if finish(&r, nil, true, time.Now()); r.Run.Result != cluster.BackupPartial {
		t.Errorf("got %+v", r.Run)
	}
}

func TestNoArchiveExpiresWhileAKeptOneIsUnreadable(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(&cluster.Retention{Last: 2})
		w.after(48 * time.Hour)
		w.server.Lock()
		stored := w.repositories[bucket]
		stored.files[stored.archives[1].ID] = nil
		w.server.Unlock()
		if r := w.after(24 * time.Hour); r.Reason == "" || len(stored.archives) != 3 {
			w.Errorf("%d archives are left, and the reason is %q", len(stored.archives), r.Reason)
		}
	})
}

func TestFailedWeeklyVerificationIsNamed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(nil)
		w.server.Lock()
		w.repositories[bucket].checkFailure = errors.New("out of memory")
		w.server.Unlock()
		if r := w.after(backup.Week + 24*time.Hour); !strings.Contains(r.Reason, "could not verify") {
			w.Errorf("the reason is %q", r.Reason)
		}
	})
}

func TestRepositoryOutlastsARotationButNotATheft(t *testing.T) {
	inWorld(t, func(w *world) {
		rotate := func(compromised bool) {
			w.stop()
			defer w.lead()
			next, err := w.Keys.Successor(compromised)
			require.NoError(w, err)
			w.Keys, err = next.Keys().Authority(next.Certificate)
			require.NoError(w, err)
		}
		r := w.create(nil)
		w.volume(w.tenant("blue"))
		w.backUp()
		rotate(false)
		require.NoError(w, w.Delete(w.Context(), r))
		_, err := w.Update(w.Context(), w.create(nil), backup.Settings{}, true)
		require.NoError(w, err)
		if run := w.backUp(); run.Result != cluster.BackupSucceeded {
			w.Errorf("attached again after a rotation, the run is %+v", run)
		}
		rotate(true)
		if run := w.backUp(); run.Result != cluster.BackupFailed || run.Done != 1 || len(w.archives()) != 2 {
			w.Errorf("after a theft, the run is %+v, and there are %d archives", run, len(w.archives()))
		}
		_, err = w.Create(w.Context(), "safe", bucket+"2", backup.Settings{Password: new("sesame"), Credentials: credentials("first")})
		if !errors.Is(err, cluster.ErrConflict) {
			w.Errorf("a new repository with the stolen password: %v", err)
		}
	})
}
