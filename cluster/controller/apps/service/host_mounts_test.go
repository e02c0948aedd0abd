package service

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
)

func TestDataOfAWritableHostMountStaysVisible(t *testing.T) {
	db := looptest.Open(t)
	s := cluster.Service{ID: "tv", Name: "tv", Tenant: "blue", Current: cluster.Revision{Good: true}}
	s.Current.Spec.HostMounts = []cluster.HostMount{{Grant: "media", Target: "/data"}}
	if got := droppedMounts(db.Latest(), s, cluster.WorkloadSpec{}); got != "a writable host mount" {
		t.Errorf("an automatic rollback drops %q", got)
	}
	next := s.Current.Spec
	next.Tmpfs = []cluster.Tmpfs{{Target: "/data/db"}, {Target: "/tmp"}}
	next.HostMounts = append(next.HostMounts, cluster.HostMount{Grant: "media", Subpath: "same", Target: "/data/same", ReadOnly: true})
	before, after := allMounts(db.Latest(), s, s.Current.Spec, 1), allMounts(db.Latest(), s, next, 1)
	if losses := coveredHostFiles(db.Latest(), s, before, after); len(losses) != 1 || losses[0].ifAt != "/data/db" {
		t.Errorf("the new mounts cover %+v", losses)
	}
}
