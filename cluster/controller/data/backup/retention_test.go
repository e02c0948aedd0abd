package backup

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestKeptAgreesWithRestic(t *testing.T) {
	require.Slow(t)
	const zone = "America/New_York"
	location, err := time.LoadLocation(zone)
	require.NoError(t, err)
	repository := restictest.Directory(t)
	restic := func(args ...string) []byte {
		command := exec.CommandContext(t.Context(), "restic", append([]string{"--no-cache", "--repo", repository.Address}, args...)...)
		command.Env, command.Stderr = append(os.Environ(), "TZ="+zone, "RESTIC_PASSWORD="+repository.Access.Password), t.Output()
		out, err := command.Output()
		require.NoError(t, err)
		return out
	}
	// Around the ends of hours, days, ISO weeks, months and years, and a change of the clocks.
	var times []time.Time
	source := t.TempDir()
	for _, text := range []string{
		"2021-03-15 00:00", "2021-03-14 23:59", "2021-03-14 03:00", "2021-03-14 01:59", "2021-03-14 01:00", "2021-03-01 00:00", "2021-02-28 23:59",
		"2021-01-04 00:00", "2021-01-03 23:59", "2021-01-01 00:00", "2020-12-31 23:59", "2020-12-27 12:00", "2019-12-31 23:00", "2019-12-29 23:00",
	} {
		at, err := time.ParseInLocation(time.DateTime, text+":00", location)
		require.NoError(t, err)
		times = append(times, at.UTC())
		restic("backup", "--quiet", "--time", text+":00", source)
	}
	random := rand.New(rand.NewPCG(1, 2))
	policies := []cluster.Retention{{Last: 2}, {Hourly: 5}, {Daily: 6}, {Weekly: 6}, {Monthly: 4}, {Yearly: 3}}
	for range 6 {
		policies = append(policies, cluster.Retention{Last: 1, Hourly: random.IntN(4), Daily: random.IntN(5), Weekly: random.IntN(7), Monthly: random.IntN(5), Yearly: random.IntN(4)})
	}
	for _, keep := range policies {
		args := []string{"forget", "--dry-run", "--no-lock", "--json"}
		for _, rule := range rulesOf(keep) {
			args = append(args, fmt.Sprintf("--keep-%s=%d", rule.name, rule.count))
		}
		var groups []struct {
			Reasons []struct {
				Snapshot struct{ Time time.Time }
				Matches  []string
			}
		}
		require.NoError(t, json.Unmarshal(restic(args...), &groups))
		want := make([]bool, len(times))
		for _, reason := range groups[0].Reasons {
			// Since 0.17, restic also keeps the oldest snapshot while a rule has counts left.
			want[slices.IndexFunc(times, reason.Snapshot.Time.Equal)] = slices.ContainsFunc(reason.Matches, func(m string) bool { return m[:4] != "olde" })
		}
		if got := Kept(keep, zone, times); !slices.Equal(got, want) {
			t.Errorf("%+v\n  ciao keeps %v\nrestic keeps %v", keep, got, want)
		}
	}
}

func TestNamesakesDisplaceNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		member := func(i *cluster.Instance) { i.Service = "service" }
		w.create(Settings{Keep: &cluster.Retention{Last: 1}})
		for range 2 {
			ids := []string{w.instance("db-1", "a", ownData, member).ID, w.volume("data", "b").ID}
			w.run()
			w.run()
			for _, id := range ids {
				w.remove(id)
			}
		}
		w.pass(2 * Week)
		w.run()
		// A policy without periods keeps the backups of deleted subjects.
		w.expect(slices.Repeat([]string{"instance db-1: /image-data", "volume data: data"}, 2)...)
	})
}

func TestSingleVolumesDisplaceNoWholeInstance(t *testing.T) {
	inWorld(t, func(w *world) {
		db := w.instance("db", "a")
		data, wal, logs := w.volume("data", "a", in(db)), w.volume("wal", "a", in(db)), w.volume("logs", "a", in(db))
		w.create(Settings{Keep: &cluster.Retention{Daily: 1}})
		w.run()
		singly := func() {
			w.run(data.ID, wal.ID)
			w.pass(2 * day)
			w.run(data.ID, wal.ID)
		}
		w.remove(logs.ID)
		singly()
		w.expect("instance db: data logs wal", "volume data: data", "volume wal: wal")
		w.change(wal, in())
		singly()
		w.expect("volume data: data", "volume wal: wal")
	})
}

func TestDirectoryThatIsGoneExpires(t *testing.T) {
	inWorld(t, func(w *world) {
		w.instance("db", "a", ownData)
		w.create(Settings{Keep: &cluster.Retention{Daily: 1}})
		w.run()
		b := w.backups()[0]
		b.Parts = []cluster.Part{{Role: cluster.PartImageVolume, Target: "/former"}}
		w.write(func(tx store.Tx) error { return state.Backups.Put(tx, b) })
		w.run()
		w.expect("instance db: /former", "instance db: /image-data")
		w.pass(day)
		w.run()
		w.expect("instance db: /image-data")
	})
}

func TestLastBackupOfLostDataStays(t *testing.T) {
	inWorld(t, func(w *world) {
		db, data := w.instance("db", "a", ownData), w.volume("data", "a")
		w.create(Settings{Schedule: new("@daily"), Keep: &cluster.Retention{Daily: 2}})
		w.pass(2 * day)
		held := db
		held.State, held.Node, held.Cause = cluster.Stopped, "", cluster.CauseLocalData
		w.write(func(tx store.Tx) error { return state.Instances.Put(tx, held) })
		w.change(data, func(v *cluster.Volume) { v.State = cluster.VolumeLost })
		w.pass(longestRest)
		w.remove(db.ID)
		w.remove(data.ID)
		w.pass(2 * Week)
		w.expect("instance db: /image-data", "volume data: data")
		marked := func(want int) {
			t.Helper()
			w.pass(longestRest)
			got := slices.DeleteFunc(w.backups(), func(b cluster.Backup) bool { return Exemption(b, time.Now()) == "" })
			w.check(len(got) == want, "%d backups are exempt, want %d", len(got), want)
		}
		w.change(data, func(v *cluster.Volume) { v.Restoring = "restore" })
		marked(2)
		w.change(data, func(v *cluster.Volume) { v.Node = "deleted" })
		marked(2)
		w.change(data)
		w.write(func(tx store.Tx) error { return state.Instances.Put(tx, db) })
		marked(0)
	})
}

func TestDeletedSubjectStaysForTheLongestPeriod(t *testing.T) {
	inWorld(t, func(w *world) {
		db := w.instance("db", "a", ownData)
		attached, detached := w.volume("attached", "a", in(db)), w.volume("detached", "b")
		w.create(Settings{Schedule: new("@daily"), Keep: &cluster.Retention{Daily: 1, Weekly: 1}})
		w.pass(day)
		w.node("b", cluster.NodeMissing) // the period counts from the deletion, not from the last backup
		w.pass(2 * Week)
		w.remove(attached.ID)
		w.remove(detached.ID)
		w.pass(Week)
		w.expect("instance db: /image-data", "instance db: /image-data attached", "volume detached: detached")
		w.pass(2 * day)
		w.expect("instance db: /image-data")
	})
}

func TestRetentionSparesRestoresAndTheNewest(t *testing.T) {
	inWorld(t, func(w *world) {
		w.volume("data", "a")
		w.create(Settings{Keep: &cluster.Retention{Last: 1}})
		w.run()
		oldest := w.backups()[0]
		end := w.restore(oldest, cluster.CopyPending)
		w.refused(w.deleteBackup(oldest.ID), cluster.ErrConflict, "being restored")
		w.run()
		w.run()
		w.check(len(w.backups()) == 2 && w.backups()[0].ID == oldest.ID, "%d are listed", len(w.backups()))
		end()
		w.node("a", cluster.NodeMissing)
		w.run()
		w.run()
		w.check(len(w.backups()) == 1 && w.backups()[0].Run == 3, "after failed runs: %+v", w.backups())
	})
}

func TestBackupFromTheFutureDisplacesNothing(t *testing.T) {
	now, v := time.Now(), cluster.Volume{ID: "v"}
	s := situation{repository: cluster.Repository{Keep: cluster.Retention{Last: 1}, Indexed: now}, now: now, inventory: inventory{volumes: []cluster.Volume{v}}}
	for id, age := range map[string]time.Duration{"future": -day, "newest": 0, "old": day} {
		s.backups = append(s.backups, cluster.Backup{
			ID: id, State: cluster.CopyReady, Taken: now.Add(-age), Subject: cluster.Subject{Volumes: s.volumes}, Parts: []cluster.Part{{Role: cluster.PartVolume, Volume: v.ID}},
		})
	}
	s.batch, s.census = batchSize, func() census { return census{v.LineageID(): {exists: true}} }
	if changed := s.retain().expire; len(changed) != 1 || changed[0].ID != "old" {
		t.Errorf("it deletes %+v", changed)
	}
}

func TestRetentionKeepsALostRootDisk(t *testing.T) {
	inWorld(t, func(w *world) {
		guest := w.instance("guest", "a", func(i *cluster.Instance) {
			i.Kind, i.Spec = cluster.KindVM, cluster.WorkloadSpec{Kind: cluster.KindVM, Image: "linux"}
		})
		w.volume("data", "b", in(guest))
		w.create(Settings{Keep: &cluster.Retention{Last: 1}})
		w.run()
		state.LeaveNode(&guest)
		guest.State = cluster.Stopped
		w.write(func(tx store.Tx) error { return state.Instances.Put(tx, guest) })
		w.run()
		w.run()
		w.expect("instance guest:  data", "volume data: data") // the root disk has no name
	})
}

func TestRequestedRunsDisplaceNoScheduledBackup(t *testing.T) {
	inWorld(t, func(w *world) {
		expect := func(want ...uint64) {
			t.Helper()
			var runs []uint64
			for _, b := range w.backups() {
				runs = append(runs, b.Run)
			}
			w.check(slices.Equal(runs, want), "it keeps the runs %v, want %v", runs, want)
		}
		w.volume("data", "a")
		w.create(Settings{Schedule: new("0 3 * * *"), Keep: &cluster.Retention{Last: 2}})
		w.pass(3 * day)
		for range 5 {
			w.run()
		}
		expect(2, 3, 7, 8)
		w.pass(2 * day)
		expect(9, 10)
		require.NoError(t, w.Delete(w.t.Context(), red, "offsite", anyVersion))
		w.check(len(w.deleted()) == 0, "deleted backups outlive their repository")
		w.create(Settings{})
		w.check(w.backups()[0].Scheduled, "the manifest does not say that its run was scheduled")
	})
}
