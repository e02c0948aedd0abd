package usecase

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// What a deleted instance holds until it is gone, its name and its share of the quota, the next
// request gets.
func TestCreateRightAfterDelete(t *testing.T) {
	inWorld(t, func(w *world) {
		one := cluster.Limit(1)
		if _, _, err := w.c.UpdateQuota(w.ctx, w.tenant.ID, map[string]cluster.Limit{"instances": one}); err != nil {
			t.Fatal(err)
		}
		old := w.create(1, "web")[0]
		w.untilState(cluster.Active, 1)
		if _, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, "web", false); err != nil {
			t.Fatal(err)
		}
		if next := w.create(1, "web")[0]; next.ID == old.ID {
			t.Error("it is the old one")
		}
		w.untilState(cluster.Active, 1)

		node := w.instance("web").Node
		w.fake.disconnect(node)
		if _, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, "web", false); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		_, err := w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "web", Name: "web"})
		if waited := time.Since(begun); !errors.Is(err, cluster.ErrOverQuota) || waited > leavingWait+time.Second {
			t.Errorf("its node does not answer: %v after %s", err, waited)
		}
		two := cluster.Limit(2)
		if _, _, err := w.c.UpdateQuota(w.ctx, w.tenant.ID, map[string]cluster.Limit{"instances": two}); err != nil {
			t.Fatal(err)
		}
		_, err = w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "web", Name: "web"})
		if !errors.Is(err, cluster.ErrExists) || !strings.Contains(err.Error(), "still being deleted") {
			t.Errorf("its node does not answer: %v", err)
		}
		w.fake.reconnect(node)
		w.untilGone()
	})
}

// What a deleted instance uses can be deleted, or given to another one, in the same breath.
func TestDeleteWhatADeletedInstanceUses(t *testing.T) {
	inWorld(t, func(w *world) {
		if _, err := w.c.CreateVolume(w.ctx, w.tenant.ID, VolumeRequest{Name: "data", SizeMiB: 1}); err != nil {
			t.Fatal(err)
		}
		create := func(name string, volumes ...VolumeAttachment) {
			t.Helper()
			if _, err := w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "web", Name: name, Volumes: volumes}); err != nil {
				t.Fatal(err)
			}
		}
		remove := func(name string) {
			t.Helper()
			if _, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, name, false); err != nil {
				t.Fatal(err)
			}
		}
		data := VolumeAttachment{Volume: "data", Place: cluster.VolumePlace{Target: "/data"}}
		create("first", data)
		w.untilState(cluster.Active, 1)
		remove("first")
		create("second", data)
		w.untilState(cluster.Active, 1)
		if err := w.c.DeleteWorkload(w.ctx, Operator, "web"); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("deleting the workload of an instance that stays: %v", err)
		}
		remove("second")
		if _, err := w.c.DeleteVolume(w.ctx, w.tenant.ID, "data", false); err != nil {
			t.Error(err)
		}
		if err := w.c.DeleteWorkload(w.ctx, Operator, "web"); err != nil {
			t.Error(err)
		}
		if err := w.c.DeleteTenant(w.ctx, w.tenant.ID); err != nil {
			t.Error(err)
		}
	})
}
