package service

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func TestOnlyASmallerRootDiskReplacesAVM(t *testing.T) {
	vm := func(mib int64) cluster.Recipe {
		return cluster.Recipe{Spec: cluster.WorkloadSpec{Kind: cluster.KindVM, Image: "tiny", Requirements: cluster.Requirements{DiskMiB: mib}}}
	}
	for to, want := range map[int64]change{200: restart, 50: replace} {
		if _, needed := compare(vm(100), vm(to)); needed != want {
			t.Errorf("from 100 to %d MiB needs %d, want %d", to, needed, want)
		}
	}
}

func TestGrownDiskKeepsItsEntry(t *testing.T) {
	inWorld(t, func(w *world) {
		spec := cluster.WorkloadSpec{Kind: cluster.KindVM, Volumes: []cluster.VolumeSpec{{SizeMiB: 10}, {SizeMiB: 20}}}
		w.deploy(complete, spec, 1)
		for v := range state.Volumes.All(w.db.Latest()) {
			edit(w, state.Volumes.Table, v.ID, func(v *cluster.Volume) { v.DeclaredMiB, v.SizeMiB = v.SizeMiB, v.SizeMiB+10 })
		}
		w.restart()
		w.settle(complete)
		w.expectVolumes("web-1-disk0@web-1/0 web-1-disk1@web-1/1")
	})
}
