package move

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestTargetGetsItsOwnMountPointOfAGrant(t *testing.T) {
	db := looptest.Open(t)
	g := cluster.Grant{ID: "g", Tenant: "blue", Name: "media", Nodes: []cluster.GrantNode{{Node: "nas", MountPoint: "/"}, {Node: "client", MountPoint: "/nfs"}}}
	looptest.Write(t, db, func(tx store.Tx) error { return state.Grants.Put(tx, g) })
	i := cluster.Instance{ID: "tv", Tenant: "blue", Node: "nas"}
	i.Spec.HostMounts = []cluster.HostMount{{Grant: "media"}}
	sent := moveSet{instances: []cluster.Instance{i}}.describe(db.Latest(), "client", "")
	if got := sent.Instances[0].Start.Grants; len(got) != 1 || got[0].MountPoint != "/nfs" {
		t.Errorf("the target gets %+v", got)
	}
}

func TestRefusalNamesTheGrantsThatTheTargetLacks(t *testing.T) {
	db := looptest.Open(t)
	g := cluster.Grant{ID: "g", Tenant: "blue", Name: "gpu", Nodes: []cluster.GrantNode{{Node: "a"}, {Node: "b"}}}
	looptest.Write(t, db, func(tx store.Tx) error {
		return errors.Join(state.Grants.Put(tx, g), state.Nodes.Put(tx, cluster.Node{ID: "b"}))
	})
	i := cluster.Instance{Tenant: "blue"}
	i.Spec.Devices = []cluster.Device{{Grant: "gpu"}, {Grant: "usb"}, {Grant: "video"}}
	err := (&targets{r: db.Latest(), members: []cluster.Instance{i}}).checkPins(cluster.Move{From: "a", To: "b"})
	if err == nil || !strings.Contains(err.Error(), "lacks grants usb, video,") {
		t.Error(err)
	}
}
