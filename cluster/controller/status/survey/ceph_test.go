package survey

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestStatusOfVolumesInCeph(t *testing.T) {
	type rows struct {
		v cluster.Volume
		i cluster.Instance
		n cluster.Node
	}
	for name, c := range map[string]struct {
		used        int64
		change      func(*rows)
		entry, says string
	}{
		"room":        {used: 899},
		"nearly full": {900, nil, "warning volume full", "ciao update volume data --size 1500MiB"},
		"full":        {995, func(r *rows) { r.i.State, r.i.Desired = cluster.Stopped, cluster.WantStopped }, "error volume full", "995 of 1000"},
		"grown":       {used: 1000, change: func(r *rows) { r.v.SizeMiB = 2000 }},
		"soft limit":  {used: 2000, change: func(r *rows) { r.v.Storage, r.v.Node = "", "n" }},
		"hanging":     {1, func(r *rows) { r.i.Cause, r.i.Probe.Status = cluster.CauseStorage, cluster.HealthFailed }, "error instance storage", "check Ceph"},
		"cut off":     {1, func(r *rows) { r.n.Faults = []cluster.Fault{{Cause: cluster.CauseStorage}} }, "error instance storage", "cannot reach Ceph"},
		"dead node":   {1, func(r *rows) { r.n.State, r.i.State = cluster.NodeMissing, cluster.Missing }, "error instance missing", "needs no restore"},
	} {
		t.Run(name, func(t *testing.T) {
			db := looptest.Open(t)
			r := rows{
				cluster.Volume{ID: "v", Name: "data", Tenant: "blue", Instance: "i", Made: true, SizeMiB: 1000, Storage: cluster.StorageCeph, Content: cluster.ContentFiles},
				cluster.Instance{ID: "i", Name: "db", Tenant: "blue", Kind: cluster.KindProcess, Node: "n", State: cluster.Active, Desired: cluster.WantActive},
				cluster.Node{ID: "n"},
			}
			if r.i.Spec.Restart = cluster.RestartAnyNode; c.change != nil {
				c.change(&r)
			}
			looptest.Write(t, db, func(tx store.Tx) error {
				return errors.Join(state.Nodes.Put(tx, r.n), state.Volumes.Put(tx, r.v), state.Instances.Put(tx, r.i))
			})
			spaces := map[string]cluster.Space{"n": {Volumes: map[string]cluster.DataUse{"v": {UsedMiB: c.used, SizeMiB: 1000}}}}
			whole, divided := func(node string) cluster.Space { return spaces[node] }, SpaceByTenant{Store: db.Latest()}
			for _, spaceOf := range []func(string) cluster.Space{whole, divided.Of("blue", whole)} {
				var entry, text string
				for _, e := range (Survey{Store: db.Latest(), Now: time.Now()}).Report("blue", Machines{Space: spaceOf}).Entries {
					entry, text = entry+fmt.Sprintf("%s %s %s", e.Severity, e.Kind, e.Cause), fmt.Sprint(e.Summary, e.Next)
				}
				if entry != c.entry || !strings.Contains(text, c.says) {
					t.Errorf("got %q with %q, want %q with %q", entry, text, c.entry, c.says)
				}
			}
		})
	}
}
