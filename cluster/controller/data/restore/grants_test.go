package restore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestRestoreOfAnInstanceWithGrants(t *testing.T) {
	inWorld(t, func(w *world) {
		grantOn := func(node string) {
			nodes := []cluster.GrantNode{{Node: node}}
			w.must(func(tx store.Tx) error {
				media := cluster.Grant{ID: "media", Name: "media", Tenant: tenant, Created: time.Now().Add(time.Hour), Nodes: nodes}
				stick := cluster.Grant{ID: "stick", Name: "stick", Tenant: tenant, Nodes: nodes}
				media.Directory, media.Writable, stick.Device = "/mnt/media", true, "/dev/zigbee"
				return errors.Join(state.Grants.Put(tx, media), state.Grants.Put(tx, stick))
			})
		}
		w.withDatabase()
		w.ok(w.change("db", func(i *cluster.Instance) {
			i.Created = time.Now()
			i.Spec.HostMounts, i.Spec.Devices = []cluster.HostMount{{Grant: "media", Target: "/media"}}, []cluster.Device{{Grant: "stick"}}
		}))
		w.ok(errors.Join(w.backUp("nightly", "db"), w.snapshot(snapshot.Request{Name: "second", Instance: "db"})))
		w.pass(4)
		if warnings := fmt.Sprint(w.snapshotRow("second").Warnings); !strings.Contains(warnings, "/media (grant media)") {
			w.Errorf("the snapshot warns of %s", warnings)
		}
		w.refused(w.createFrom("copy", "nightly"), "ciao create grant media")

		home := w.instance("db").Node
		grantOn(map[string]string{"a": "b", "b": "a"}[home])
		w.refused(w.createFrom("copy", "second"), "lacks grant media")

		grantOn(home) // the other node has more room
		w.ok(w.createFrom("copy", "nightly"))
		w.must(func(tx store.Tx) error {
			if r, _ := state.RestoreOf(tx, w.instance("copy")); !strings.Contains(fmt.Sprint(r.Warnings), "grant media is newer") {
				w.Errorf("the restore warns of %q", r.Warnings)
			}
			return nil
		})
		w.pass(4)
		if i := w.instance("copy"); w.volume("copy-data").Node != home || !i.Spec.HostMounts[0].ReadOnly || len(i.Spec.Devices) > 0 {
			w.Errorf("the copy beside its original is %+v", i)
		}

		w.ok(errors.Join(w.change("db", deleted), w.change("copy", deleted)))
		w.pass(4)
		w.ok(w.createFrom("db", "nightly"))
		if spec := w.instance("db").Spec; spec.HostMounts[0].ReadOnly || len(spec.Devices) == 0 {
			w.Errorf("the copy in place of its original has %+v", spec.Options)
		}
	})
}
