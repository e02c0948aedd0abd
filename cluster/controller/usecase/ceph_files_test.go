package usecase

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

func withVolume(v cluster.VolumeSpec) func(*cluster.WorkloadSpec) {
	return func(s *cluster.WorkloadSpec) { s.Volumes = append(s.Volumes, v) }
}

// shop starts the services db and app, which share v1, and returns db's instance.
func (w cephWorld) shop(editApp func(*cluster.WorkloadSpec)) cluster.Instance {
	w.t.Helper()
	w.applyUsers(user{name: "db", count: 1, volumes: "v1+"}, user{name: "app", count: 1, volumes: "v1+", edit: editApp})
	return w.instance("db-1")
}

func TestServiceFailsOverWithItsSharers(t *testing.T) {
	for name, lost := range map[string]bool{"by itself": false, "marked as lost": true} {
		t.Run(name, func(t *testing.T) {
			inCephWorld(t, func(w cephWorld) {
				db := w.shop(withVolume(cluster.VolumeSpec{SizeMiB: 1, Target: "/scratch", Ephemeral: true}))
				const guests = 30 // more than one transaction releases
				require.NoError(w.t, w.createSharers("guest", guests, "v1+"))
				w.untilState(cluster.Active, 2+guests)
				w.stopAndWait("guest-1")
				died := time.Now()
				if w.fake.disconnect(db.Node); lost {
					w.untilNode(db.Node, cluster.NodeMissing)
					w.evacuate(db.Node, true)
				}
				w.untilMoved(db)
				w.untilState(cluster.Active, 1+guests)
				if took := time.Since(died); took > 35*time.Second {
					t.Errorf("the failover took %s", took)
				}
				if i := w.instance("guest-1"); i.State != cluster.Stopped || i.Node != "" {
					t.Errorf("the stopped sharer is %s on node %q", i.State, i.Node)
				}
				if w.eventsSaying("FailedOver", "/scratch is created anew") != 1 {
					t.Error("no event tells of the ephemeral volume")
				}
			})
		})
	}
}

func TestDeletedServiceReleasesItsVolumesFromADeadNode(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		dead := w.shop(nil).Node
		w.fake.disconnect(dead)
		for _, name := range []string{"db", "app"} {
			_, _, err := w.c.DeleteService(w.ctx, w.tenant.ID, name, false)
			require.NoError(w.t, err)
		}
		time.Sleep(time.Minute)
		w.shop(nil)
		w.untilServing(2, dead)
	})
}

func TestRollbackContinuesAfterAFailover(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		w.copies = true
		w.restart()
		db := w.shop(nil)
		taken, err := w.c.CreateSnapshot(w.ctx, w.tenant.ID, snapshot.Request{Name: "good", Volume: "v1"})
		require.NoError(w.t, err)
		time.Sleep(time.Second)
		w.fake.disconnect(db.Node)
		var rollback cluster.Restore
		w.write(func(tx store.Tx) (err error) { // as if the death were not known yet
			taken, _ = state.Snapshots.Get(tx, taken.ID)
			rollback, err = subject.Rollback(tx, subject.VolumeTarget(state.MountsOf(tx, db.ID)[0].Volume), subject.FromSnapshot(taken), subject.RollbackOptions{})
			return err
		})
		w.untilMoved(db)
		if rollback, _ = state.Restores.Get(w.db.Latest(), rollback.ID); rollback.State != cluster.CopyReady {
			t.Errorf("the rollback is %s: %s", rollback.State, rollback.Reason)
		}
	})
}

func TestOneSharerKeepsItsGroupOnAMissingNode(t *testing.T) {
	for want, hinder := range map[string]func(cephWorld){
		"volume app-1-near is not in Ceph": func(w cephWorld) {
			w.shop(withVolume(cluster.VolumeSpec{SizeMiB: 1, Target: "/near", Storage: cluster.StorageLocal}))
		},
		"the VOLUME data of app-1": func(w cephWorld) { w.reportImageVolumes("app-1", cluster.HasImageVolumes) },
		"service app has on_lost: wait": func(w cephWorld) {
			request := w.requestOf(user{name: "app", count: 1, volumes: "v1+"})
			request.Spec.OnLost = cluster.WaitForLost
			w.write(func(tx store.Tx) error { return second(service.Put(tx, w.c.site, request)) })
		},
		"v2 has yet to get the files of guest": func(w cephWorld) {
			require.NoError(w.t, w.createSharers("guest", 1, "v1+"))
			w.untilState(cluster.Active, 3)
			w.stopAndWait("guest")
			require.NoError(w.t, second(w.c.AttachVolume(w.ctx, w.tenant.ID, "v2", "guest", cluster.VolumePlace{Target: "/new"})))
		},
		"no other node is suitable": func(w cephWorld) {
			for _, node := range w.fake.order {
				w.install(node, cluster.FeatureCephFiles)
			}
		},
	} {
		t.Run(want, func(t *testing.T) {
			inCephWorld(t, func(w cephWorld) {
				db := w.shop(nil)
				hinder(w)
				w.fake.disconnect(db.Node)
				time.Sleep(2 * time.Minute)
				if now := w.instance("db-1"); now.Node != db.Node || w.eventsSaying("FailoverBlocked", want) == 0 {
					t.Errorf("db-1 is %s; %d events", now.State, w.hasEvent("FailoverBlocked"))
				}
			})
		})
	}
}

func TestEvacuationLeavesAllSharersOrNone(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		db := w.shop(nil)
		w.evacuateWithData(db.Node)
		db = w.untilMoved(db)
		if w.untilServing(2, ""); state.Moves.Len(w.db.Latest()) > 0 {
			t.Error("volumes in Ceph have needed a move")
		}
		w.reportImageVolumes("app-1", cluster.HasImageVolumes)
		w.evacuate(db.Node, false)
		time.Sleep(time.Minute)
		if now := w.instance("db-1"); !state.Runs(now) || now.Generation != db.Generation {
			t.Errorf("db-1 is %s, although its sharer stays", now.State)
		}
		m, err := move.Preview(w.db.Latest(), w.c.overcommit, move.Request{Instance: db.ID})
		if err != nil || len(m.Instances) != 2 || len(m.Volumes) != 0 {
			t.Errorf("a move would take the instances %v and copy the volumes %v: %v", m.Instances, m.Volumes, err)
		}
	})
}

func TestOnlyANodeThatAloneIsCutOffFromCephLosesItsInstances(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		db := w.shop(nil)
		w.reach(false, w.fake.order...)
		w.notice(db.Node) // the others still claim to reach Ceph
		time.Sleep(2 * time.Minute)
		w.reach(true, w.fake.order...)
		time.Sleep(time.Minute) // its mounts are slow to recover
		if w.told("FailedOver") || w.hasEvent("NodeSetAside") > 0 || w.hasEvent("NodeFault") == 0 {
			w.t.Fatal("an outage of all Ceph must be reported, and move nothing")
		}
		w.reach(false, db.Node)
		w.untilMoved(db)
		if time.Sleep(time.Second); len(w.copiesOf(db.ID)) != 1 {
			t.Error("the old copy is not deleted")
		}
	})
}

func TestServiceLeavesADeadEngine(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		db := w.shop(nil)
		w.fake.with(func() {
			w.fake.nodes[db.Node].faults = []payload.Fault{deadEngine}
			w.fake.inventory(w.fake.nodes[db.Node])
		})
		w.untilMoved(db)
		if w.untilServing(2, db.Node); len(w.copiesOf(db.ID)) != 1 {
			t.Error("the old copy is not deleted")
		}
	})
}

func TestStoppedSharerFollowsItsGroup(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		require.NoError(w.t, w.createSharers("guest", 1, "v1+"))
		w.untilState(cluster.Active, 1)
		w.stopAndWait("guest")
		guest := w.instance("guest")
		w.fake.disconnect(guest.Node)
		time.Sleep(time.Minute)
		db := w.shop(nil)
		w.fake.reconnect(guest.Node)
		w.untilNode(guest.Node, cluster.NodeReady)
		require.NoError(w.t, second(w.c.StartInstance(w.ctx, w.tenant.ID, "guest")))
		if now := w.untilMoved(guest); now.Node != db.Node {
			t.Errorf("it runs on node %s, and its sharers on %s", now.Node, db.Node)
		}
	})
}

func TestStoppedSharerOnAnotherNodeDisturbsNobody(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		require.NoError(w.t, w.createSharers("old", 1, "v1+"))
		w.untilState(cluster.Active, 1)
		w.stopAndWait("old")
		w.fake.disconnect(w.instance("old").Node)
		time.Sleep(time.Minute)
		require.NoError(w.t, w.createSharers("new", 1, "v1+"))
		w.untilState(cluster.Active, 1)
		w.refused("a copy", second(w.c.OpenCopy(w.ctx, w.tenant.ID, "old", payload.Copy{})), cluster.ErrConflict, "on another node")
		require.NoError(w.t, second(w.c.DeleteInstance(w.ctx, w.tenant.ID, "old", false)))
		w.stopAndWait("new")
		require.NoError(w.t, second(w.c.StartInstance(w.ctx, w.tenant.ID, "new")))
		w.untilState(cluster.Active, 1)
	})
}

func TestOldNodeErasesTheEphemeralVolumesOfAFailover(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		db := w.shop(withVolume(cluster.VolumeSpec{SizeMiB: 1, Target: "/scratch", Ephemeral: true}))
		old, scratch := w.fake.nodes[db.Node], state.MountsOf(w.db.Latest(), w.instance("app-1").ID)[1].Volume.ID
		w.fake.with(func() { old.kept = []string{scratch} })
		w.fake.disconnect(db.Node)
		w.untilMoved(db)
		w.fake.reconnect(db.Node)
		time.Sleep(2 * time.Minute)
		w.fake.with(func() {
			if len(old.kept) > 0 {
				t.Error("a failover back to the node would find the old files")
			}
		})
	})
}

func TestRestoredStoreFollowsAFailover(t *testing.T) {
	for _, returns := range []bool{true, false} {
		inCephWorld(t, func(w cephWorld) {
			db := w.shop(withVolume(cluster.VolumeSpec{SizeMiB: 1, Target: "/scratch", Ephemeral: true}))
			backup := w.backUp()
			w.fake.disconnect(db.Node)
			moved := w.untilMoved(db)
			if returns {
				w.fake.reconnect(db.Node)
			}
			time.Sleep(time.Minute)
			w.restore(backup)
			time.Sleep(time.Minute)
			w.settle()
			require.NoError(w.t, w.createSharers("guest", 1, "v1+")) // it needs the mount's token
			w.untilState(cluster.Active, 3)
			if now := w.instance("db-1"); now.ID != db.ID || now.Node != moved.Node || now.Generation != moved.Generation {
				t.Errorf("the old node returns: %t; db-1 was restarted: %+v", returns, now)
			}
		})
	}
}

func TestAnyNodeContainerGetsItsVolumesInCeph(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		w.files = ""
		w.restart()
		spec := containerSpec()
		spec.Restart, spec.Volumes = cluster.RestartAnyNode, []cluster.VolumeSpec{{SizeMiB: 1, Target: "/data"}}
		w.containers(spec, "box")
		box := w.instance("box")
		w.fake.disconnect(box.Node)
		w.untilMoved(box)
	})
}

func TestVolumeInCephHoldsItsUnpackedImage(t *testing.T) {
	inCephWorld(t, func(w cephWorld) {
		w.write(func(tx store.Tx) error {
			files := activeImage(w.tenant.ID)
			files.Name, files.Format, files.Bytes, files.DiskBytes, files.UnpackedBytes = "files", cluster.FormatTar, 1<<20, 0, 8<<20
			return state.Images.Add(tx, files)
		})
		if v, err := w.c.CreateVolume(w.ctx, w.tenant.ID, VolumeRequest{Image: "files"}); err != nil || !v.CephFiles() || v.SizeMiB != 10 {
			t.Errorf("got %+v, %v", v, err)
		}
		_, err := w.c.CreateVolume(w.ctx, w.tenant.ID, VolumeRequest{Image: "files", SizeMiB: 2})
		w.refused("a smaller one", err, cluster.ErrInvalid, "has 8 MiB")
	})
}

func TestGraceBeginsWhenANodeFallsSilent(t *testing.T) {
	// An hour is the error of the scheduler's clock.
	for silent, want := range map[time.Duration]time.Duration{7 * time.Second: 23, time.Hour: 20, -time.Hour: 30} {
		inWorld(t, func(w *world) {
			w.create(1, "web")
			w.untilState(cluster.Active, 1)
			node, noticed := w.fake.order[0], time.Now()
			w.fake.disconnect(node)
			w.fake.with(func() {
				w.fake.tell(w.fake.id.String(), ssntp.NodeDisconnected, payload.NodeDisconnected{Node: node, Time: noticed.Add(-silent)})
			})
			w.untilState(cluster.Missing, 1)
			if took := time.Since(noticed); (took - want*time.Second).Abs() > time.Second {
				t.Errorf("after a silence of %s it is missing %s later", silent, took)
			}
		})
	}
}

func TestOldCopyThatHangsIsNotDeletedRepeatedly(t *testing.T) {
	inWorld(t, func(w *world) {
		w.untilNode(w.fake.order[0], cluster.NodeReady)
		id, deletes := w.create(1, "web")[0].ID, w.commands(ssntp.Delete)
		w.untilState(cluster.Active, 1)
		old := w.readyNode(2)
		w.fake.with(func() {
			w.fake.tell(old, ssntp.InstanceState, payload.InstanceReport{Instance: id, State: cluster.Deleting})
		})
		if time.Sleep(time.Second); len(deletes()) > 0 {
			t.Errorf("deletes: %v", deletes())
		}
	})
}
