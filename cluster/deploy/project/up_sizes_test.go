package project

import (
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
)

func TestDefaultSizesAreGenerousOnlyInCeph(t *testing.T) {
	const gib = 1024
	ceph := api.VolumeDefaults{Filesystems: cluster.StorageCeph}
	within := func(free int64) api.VolumeDefaults {
		return api.VolumeDefaults{Filesystems: cluster.StorageCeph, FreeMiB: new(free * gib)}
	}
	running := Project{
		Services:  []api.Service{{Name: "db", Workload: "db"}},
		Workloads: map[string]api.Workload{"db": {Volumes: []api.VolumeSpec{{SizeMiB: 7 * gib, Target: "/tmp"}}}},
	}
	down := Project{Volumes: []api.Volume{{Name: "plain"}, {Name: "db-1-tmp", LastTarget: "/tmp", SizeMiB: 5 * gib}}}
	for name, test := range map[string]struct {
		defaults api.VolumeDefaults
		before   Project
		renewed  []string
		want     []int64 // GiB of plain, ceph, local, sized, folder, and the anonymous volume
	}{
		"local default": {defaults: api.VolumeDefaults{Filesystems: cluster.StorageLocal}, want: []int64{1, 100, 1, 2, 3, 1}},
		"Ceph default":  {defaults: ceph, want: []int64{100, 100, 1, 2, 103, 100}},
		"quota":         {defaults: within(206), want: []int64{10, 10, 1, 2, 13, 10}},
		"no quota left": {defaults: within(0), want: []int64{1, 1, 1, 2, 4, 1}},
		"running":       {defaults: ceph, before: running, want: []int64{100, 100, 1, 2, 103, 7}},
		"renewed":       {defaults: ceph, before: running, renewed: []string{"db"}, want: []int64{100, 100, 1, 2, 103, 100}},
		"after down":    {defaults: ceph, before: down, want: []int64{1, 100, 1, 2, 103, 5}},
	} {
		files := &config.Files{Manifest: config.Manifest{
			Volumes: []config.Volume{
				{Name: "plain", SizeMiB: gib, DefaultSize: true},
				{Name: "ceph", SizeMiB: compose.CephVolumeMiB, DefaultSize: true, Storage: cluster.StorageCeph},
				{Name: "local", SizeMiB: gib, DefaultSize: true, Storage: cluster.StorageLocal},
				{Name: "sized", SizeMiB: 2 * gib},
				{Name: "folder", SizeMiB: 3 * gib, DefaultSize: true, Image: "folder"},
			},
			Workloads: []config.Workload{{Name: "db", Spec: cluster.WorkloadSpec{Volumes: []cluster.VolumeSpec{{SizeMiB: gib, Target: "/tmp"}}}}},
			Services:  []config.Service{{Name: "db", Workload: "db", Count: new(2)}},
		}}
		u := upRun{project: &compose.Project{Files: files}, before: &test.before, renewed: test.renewed}
		u.chooseSizes(test.defaults)
		var got []int64
		for _, v := range files.Volumes {
			got = append(got, v.SizeMiB/gib)
		}
		if got = append(got, u.specOf(0).Volumes[0].SizeMiB/gib); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v GiB, want %v", name, got, test.want)
		}
	}
}
