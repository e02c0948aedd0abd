package move

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

const ceph, local = cluster.StorageCeph, cluster.StorageLocal

func reachesCeph(n *cluster.Node) { n.Storages = []cluster.Storage{ceph} }
func inCeph(v *cluster.Volume)    { v.Storage, v.Node = ceph, "" }

func (f fixture) data() cluster.Volume { return *state.Volumes.Peek(f.db.Latest(), id("data")) }

func (f fixture) convert(to cluster.Storage) (m cluster.Move, err error) {
	_, err = f.db.Update(f.t.Context(), func(tx store.Tx) (err error) {
		m, err = Convert(tx, f.data(), to, 0)
		return err
	})
	return m, err
}

func TestConversionRefusals(t *testing.T) {
	volume := func(change func(*cluster.Volume)) func(fixture) {
		return func(f fixture) { f.volume("data", change, "db") }
	}
	for want, c := range map[string]struct {
		to      cluster.Storage
		prepare func(fixture)
	}{
		"already in storage local":     {local, volume(nil)},
		"--from BACKUP --storage ceph": {ceph, volume(func(v *cluster.Volume) { v.Content = cluster.ContentDisk })},
		"start its instance once":      {ceph, volume(func(v *cluster.Volume) { v.Made = false })},
		"is lost":                      {ceph, volume(func(v *cluster.Volume) { v.State = cluster.VolumeLost })},
		"cannot mount volumes in Ceph": {ceph, func(f fixture) { f.node(1, nil) }},
		"already part of move":         {ceph, func(f fixture) { _, _ = f.begin(Request{Instance: id("db")}) }},
		"in maintenance":               {local, func(f fixture) { f.node(1, func(n *cluster.Node) { reachesCeph(n); n.Evacuated = true }) }},
		"instance db has `restart: any-node`": {local, func(f fixture) {
			f.instance("db", func(i *cluster.Instance) { i.Spec.Restart = cluster.RestartAnyNode })
		}},
		"on different nodes": {local, func(f fixture) {
			f.instance("old", func(i *cluster.Instance) { i.Node, i.State = id("n2"), cluster.Stopped })
			f.volume("data", inCeph, "db", "old")
		}},
		"being copied": {ceph, func(f fixture) {
			f.volume("copy", func(v *cluster.Volume) { v.Source, v.Made, v.State = id("data"), false, cluster.VolumeCreating })
		}},
		"Ceph keeps deleted data": {ceph, func(f fixture) {
			put(f, state.Deletions.Table, cluster.Deletion{ID: id("old"), Tenant: tenant, Subject: cluster.Subject{Volumes: []cluster.Volume{f.data()}}}, nil)
		}},
	} {
		f := newFixture(t)
		if f.node(1, reachesCeph); c.to == local {
			f.volume("data", inCeph, "db")
		}
		c.prepare(f)
		if _, err := f.convert(c.to); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}

func TestUnusedVolumeIsConvertedAtOnce(t *testing.T) {
	f := newFixture(t)
	f.volume("data", func(v *cluster.Volume) { v.Made, v.Content, v.Node = false, "", "" })
	for _, to := range []cluster.Storage{ceph, local} {
		m, err := f.convert(to)
		if v := f.data(); err != nil || m.Phase != cluster.MoveDone || v.Storage != to || v.Node != "" {
			t.Errorf("to %s: the move is %s (%v), and the volume %+v", to, m.Phase, err, v)
		}
	}
}

func TestVolumeFromCephJoinsItsUsersOtherVolumes(t *testing.T) {
	f := newFixture(t)
	f.node(1, reachesCeph)
	f.node(3, reachesCeph)
	f.instance("db", func(i *cluster.Instance) { i.Node, i.State = "", cluster.Stopped })
	f.volume("data", inCeph, "db")
	f.volume("logs", func(v *cluster.Volume) { v.Node, v.SizeMiB = id("n3"), 100 }, "db")
	m, err := f.convert(local)
	require.NoError(t, err)
	if f.commit(m); f.data().Node != id("n3") || f.data().Shared() {
		t.Errorf("the volume is %+v", f.data())
	}
}
