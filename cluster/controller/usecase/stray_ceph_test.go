package usecase

import (
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/deletion"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// Only an image that exists, is unused, and belongs to nothing else becomes a deletion.
func TestUnknownVolumesInCephCanBeUndeleted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.keepDeleted = 24 * time.Hour
		describe := func(name string) payload.TenantVolume {
			v := payload.Volume{ID: uuid.NewString(), Name: name, Content: cluster.ContentDisk, SizeMiB: 8}
			return payload.TenantVolume{Tenant: w.tenant.ID, Volume: v}
		}
		young, used, purged := describe("young"), describe("used"), describe("purged")
		known, deleted, foreign := describe("known"), describe("deleted"), describe("foreign")
		known.Volume.ID, foreign.Tenant = w.volume("known").ID, uuid.NewString()
		young.Volume.ID = "00000000" + young.Volume.ID[8:] // an event names only the first ids
		w.write(func(tx store.Tx) error {
			v := cluster.Volume{ID: deleted.Volume.ID, Name: "deleted", Tenant: w.tenant.ID, Storage: cluster.StorageCeph}
			return subject.RecordDeletion(tx, subject.DeletedVolume(uuid.NewString(), v, ""), w.keepDeleted, true)
		})
		old := w.machine()
		backup := w.backUp()
		w.create(1, "late")
		w.untilState(cluster.Active, 2)
		late := w.instance("late")
		w.fake.with(func() {
			node := w.fake.nodes[old.Node]
			node.inCeph = map[string][]payload.TenantVolume{old.ID: {used}, late.ID: {young, used, purged, known, deleted, foreign}}
			node.images = []string{young.Volume.ID, used.Volume.ID, known.Volume.ID, deleted.Volume.ID, foreign.Volume.ID}
		})
		expectDeletions := func(want ...string) {
			t.Helper()
			time.Sleep(3 * time.Minute)
			var names []string
			for d := range state.Deletions.All(w.db.Latest()) {
				names = append(names, d.Parts[0].Name)
			}
			if slices.Sort(names); !slices.Equal(names, want) {
				t.Fatalf("deletions: %v, want %v", names, want)
			}
		}
		w.restore(backup)
		expectDeletions("deleted")
		if n := w.eventsSaying("Unknown", young.Volume.ID); n != 1 {
			t.Errorf("%d events name the volume", n)
		}
		w.settle()
		expectDeletions("deleted", "young")
		if _, err := w.c.Undelete(w.ctx, deletion.Request{Tenant: w.tenant.ID, Noun: "volume", Ref: "young"}); err != nil {
			t.Fatal(err)
		}
		if v := w.untilVolume("young", cluster.VolumeAvailable); v.ID != young.Volume.ID || !v.Shared() || !v.Made || v.Content != cluster.ContentDisk {
			t.Errorf("undeleted: %+v", v)
		}
		w.fake.with(func() { clear(w.fake.nodes[old.Node].inCeph) })
		expectDeletions("deleted", "used")
	})
}
