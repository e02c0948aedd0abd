package state

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// source stores a volume of the tenant red that has 4 MiB of files on node one, unless change says
// otherwise.
func (f *fixture) source(name string, change func(*cluster.Volume)) cluster.Volume {
	f.Helper()
	v := cluster.Volume{
		ID: uuid.NewString(), Name: name, Tenant: f.red.ID, State: cluster.VolumeAvailable,
		Content: cluster.ContentFiles, SizeMiB: 4, Node: "one", Made: true,
	}
	if change != nil {
		change(&v)
	}
	f.must(func(tx store.Tx) error { return Volumes.Add(tx, v) })
	return v
}

// copier is a public workload with volumes.
func copier(kind cluster.Kind, volumes ...cluster.VolumeSpec) cluster.Workload {
	w := sizedWorkload(Operator, 0)
	w.Spec.Kind, w.Spec.Image, w.Spec.Volumes = kind, "", volumes
	return w
}

func TestCopiesThatAreRefused(t *testing.T) {
	f := newFixture(t)
	f.source("data", nil)
	f.source("far", func(v *cluster.Volume) { v.Node = "two" })
	f.source("busy", func(v *cluster.Volume) { v.State = cluster.VolumeAttached })
	f.source("disk", func(v *cluster.Volume) { v.Content = cluster.ContentDisk })
	foreign := f.source("foreign", func(v *cluster.Volume) { v.Tenant = f.blue.ID })
	type specs = []cluster.VolumeSpec
	for _, c := range []struct {
		volumes specs
		want    error
		says    string
	}{
		{specs{{CopyOf: "foreign"}}, cluster.ErrNotFound, "foreign"},
		{specs{{CopyOf: foreign.ID}}, cluster.ErrNotFound, foreign.ID},
		{specs{{CopyOf: "busy"}}, cluster.ErrConflict, "it is attached"},
		{specs{{CopyOf: "disk"}}, cluster.ErrInvalid, "needs a filesystem"},
		{specs{{CopyOf: "data", SizeMiB: 3}}, cluster.ErrInvalid, "4 MiB"},
		{specs{{CopyOf: "data"}, {CopyOf: "far"}}, cluster.ErrConflict, "on node two"},
		{specs{{CopyOf: "data"}, {Volume: "far", Target: "/far"}}, cluster.ErrConflict, "on node two"},
		{specs{{CopyOf: "data"}, {Volume: "data", Target: "/data"}}, cluster.ErrConflict, "needs a copy"},
	} {
		err := f.try(f.admitting(copier(cluster.KindContainer, c.volumes...), 1, new(cluster.Batch)))
		if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%+v: got %v, want %v with %q", c.volumes, err, c.want, c.says)
		}
	}
}

func TestCopiesFollowTheirSource(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*cluster.Volume)
		node    string
		storage cluster.Storage
	}{
		"local":   {func(*cluster.Volume) {}, "one", cluster.StorageLocal},
		"in Ceph": {func(v *cluster.Volume) { v.Storage, v.Node = cluster.StorageCeph, "" }, "", cluster.StorageCeph},
		"unused":  {func(v *cluster.Volume) { v.Content, v.Node, v.Made = "", "", false }, "", ""},
	} {
		f := newFixture(t)
		source := f.source("root", func(v *cluster.Volume) { v.Content = cluster.ContentDisk; c.change(v) })
		all := f.instances(copier(cluster.KindVM, cluster.VolumeSpec{CopyOf: "root"}), 2)
		r := f.Latest()
		for _, i := range all {
			v := slices.Collect(Volumes.By(r, ByInstance, i.ID))[0]
			if (v.Source == source.ID) != source.Made || v.Storage != c.storage || v.Content != cluster.ContentDisk ||
				v.State != cluster.VolumeAttached || v.Stays() != (c.node != "") || PlacementRequest(r, i, Company{}).Node != c.node {
				t.Errorf("%s: the copy is %+v", name, v)
			}
		}
		if row, _ := Usages.Get(r, f.red.ID); row.Usage.Volumes != 3 || row.Usage.DiskMiB != 12 {
			t.Errorf("%s: usage is %+v, want 3 volumes of 4 MiB", name, row.Usage)
		}
	}
}

func TestSourceIsProtectedUntilCopied(t *testing.T) {
	f := newFixture(t)
	source := f.source("data", nil)
	check := func(when string, want error) {
		t.Helper()
		err := f.try(func(tx store.Tx) error { return VolumeActivities(tx, source).Refuse(OpDelete) })
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}
	var batch cluster.Batch
	f.must(f.admitting(copier(cluster.KindContainer, cluster.VolumeSpec{CopyOf: "data"}), 1, &batch))
	check("in a batch", cluster.ErrConflict)
	f.must(func(tx store.Tx) error { _, err := Unfold(tx, batch.ID, false); return err })
	check("before the start", cluster.ErrConflict)

	v := slices.Collect(batch.VolumesOf(0))[0]
	started := v
	started.Made = true
	f.must(func(tx store.Tx) error { return Volumes.Put(tx, started) })
	check("after the start", nil)

	DetachVolume(&v)
	f.must(func(tx store.Tx) error { return Volumes.Put(tx, v) })
	check("detached before the start", cluster.ErrConflict)
}
