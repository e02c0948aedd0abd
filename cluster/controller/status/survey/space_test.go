package survey

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestSpaceWarnings(t *testing.T) {
	type rows struct {
		volume     cluster.Volume
		instance   cluster.Instance
		repository cluster.Repository
	}
	for name, c := range map[string]struct {
		room    int64
		filling bool
		change  func(*rows)
		want    string
	}{
		"ample room":            {room: 500},
		"before a backup fails": {room: 420, want: "350 MiB for a staging copy, and its node has barely enough room"},
		"the parts add up":      {room: 330, want: "too little room"},
		"no repository":         {change: func(r *rows) { r.repository.Tenant = "green" }},
		"no backup":             {room: 100, change: func(r *rows) { r.volume.NoBackup = true }},
		"no copy":               {change: func(r *rows) { r.instance.Spec.Snapshot = &cluster.SnapshotOptions{Pause: new(false)} }},
		"it has moved":          {filling: true, change: func(r *rows) { r.volume.Node, r.instance.Node = "other", "other" }},
		"only its own data":     {room: 500, filling: true, want: "there: volume data (320 MiB), instance db (40 MiB)"},
	} {
		t.Run(name, func(t *testing.T) {
			db := looptest.Open(t)
			r := rows{
				cluster.Volume{ID: "v", Name: "data", Tenant: "blue", Node: "n", Instance: "i", Made: true},
				cluster.Instance{ID: "i", Name: "db", Tenant: "blue", Node: "n", State: cluster.Active, Desired: cluster.WantActive},
				cluster.Repository{ID: "r", Name: "local", Tenant: "blue"},
			}
			if c.change != nil {
				c.change(&r)
			}
			looptest.Write(t, db, func(tx store.Tx) error {
				return errors.Join(state.Nodes.Put(tx, cluster.Node{ID: "n"}), state.Volumes.Put(tx, r.volume), state.Instances.Put(tx, r.instance),
					state.Repositories.Put(tx, r.repository), state.Volumes.Put(tx, cluster.Volume{ID: "foreign", Tenant: "green", Node: "n", Made: true}))
			})
			use := func(used, copied int64) cluster.DataUse {
				return cluster.DataUse{UsedMiB: used, CopiedMiB: copied, Filling: c.filling}
			}
			space := cluster.Space{
				Volumes:    map[string]cluster.DataUse{"v": use(320, 320), "foreign": use(900, 900)},
				Instances:  map[string]cluster.DataUse{"i": use(40, 30)},
				StagingMiB: &c.room,
			}
			whole, divided := func(string) cluster.Space { return space }, SpaceByTenant{Store: db.Latest()}
			for _, spaceOf := range []func(string) cluster.Space{whole, divided.Of("blue", whole)} {
				got := ""
				for _, e := range (Survey{Store: db.Latest(), Now: time.Now()}).Report("blue", Machines{Space: spaceOf}).Entries {
					got += e.Summary
				}
				if !strings.HasSuffix(got, c.want) || c.want == "" && got != "" {
					t.Errorf("the status is %q, want %q", got, c.want)
				}
			}
		})
	}
}
