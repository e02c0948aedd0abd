package survey

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestRestoreWithoutANodeOfItsGrant(t *testing.T) {
	db := looptest.Open(t)
	r := cluster.Restore{ID: "r", Tenant: "blue", Instance: "z", State: cluster.CopyRunning, Reason: "waiting for a node"}
	i := cluster.Instance{ID: "z", Name: "z", Tenant: "blue", State: cluster.Pending, Desired: cluster.WantActive, Reason: "its node is gone", Restoring: r.ID}
	i.Spec.Devices = []cluster.Device{{Grant: "zig"}}
	looptest.Write(t, db, func(tx store.Tx) error { return errors.Join(state.Restores.Put(tx, r), state.Instances.Put(tx, i)) })
	const remedy = "ciao update grant zig"
	s := Survey{Store: db.Latest(), Now: time.Now()}
	if next := s.afterGrants(attention.Recovery("instance", "z", attention.Copies{Backup: "b"}), i.ID); !strings.Contains(next.Advice, remedy) {
		t.Errorf("the advice before the restore is %q", next.Advice)
	}
	if c := s.Instance(i); c == nil || c.Severity != cluster.Error || !strings.Contains(c.Next.Advice, remedy) || c.Detail != state.RestoreReason(r, "instance", "z") {
		t.Errorf("the concern during the restore is %+v", c)
	}
}
