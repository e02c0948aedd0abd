package usecase

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/job"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

func anyNodeSpec(volumes ...cluster.VolumeSpec) cluster.WorkloadSpec {
	return cluster.WorkloadSpec{
		Kind:         cluster.KindVM,
		Restart:      cluster.RestartAnyNode,
		Volumes:      append([]cluster.VolumeSpec{{SizeMiB: 8}}, volumes...),
		Requirements: cluster.Requirements{VCPUs: 500, MemoryMiB: 64},
	}
}

// inAnyNodeWorld has Ceph, the service loop, and the instance vm of the workload ha, which runs on
// the first of three nodes.
func inAnyNodeWorld(t *testing.T, story func(w *world, vm cluster.Instance)) {
	t.Helper()
	inWorld(t, func(w *world) {
		w.disks, w.services = cluster.StorageCeph, true
		w.restart()
		_, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "ha", Spec: anyNodeSpec()})
		require.NoError(t, err)
		w.createOf("ha", "vm", 1)
		w.untilState(cluster.Active, 1)
		w.fake.addNode(2)
		w.fake.addNode(3)
		time.Sleep(time.Minute)
		story(w, w.instance("vm"))
	})
}

// cutOff disconnects a node. Its instances count as fenced, so that others may run in their place.
func (w *world) cutOff(node string) {
	w.fake.disconnect(node)
	w.fake.with(func() {
		for _, i := range w.fake.nodes[node].instances {
			if i.Kind == cluster.KindVM && i.State == cluster.Active {
				i.State = cluster.Starting
			}
		}
	})
}

func (w *world) untilMoved(before cluster.Instance) (now cluster.Instance) {
	w.t.Helper()
	w.until(before.Name+" runs on another node", func() bool {
		now = w.instance(before.ID)
		return now.State == cluster.Active && now.Node != before.Node
	})
	return now
}

func TestAnyNodeVMFailsOver(t *testing.T) {
	inAnyNodeWorld(t, func(w *world, vm cluster.Instance) {
		disk := w.onlyVolume()
		copying := subject.CheckNotMoved(task.Capture{Volumes: []cluster.Part{{Volume: disk.ID}}}, vm.Node)
		require.NoError(t, copying(w.db.Latest()))
		w.cutOff(vm.Node)
		moved := w.untilMoved(vm)
		if moved.MAC != vm.MAC || !slices.Equal(moved.Addresses, vm.Addresses) || moved.Generation <= vm.Generation || moved.Displaced {
			t.Errorf("%+v has become %+v", vm, moved)
		}
		if now := w.onlyVolume(); now.Token <= disk.Token || w.hasEvent("FailedOver") != 1 || w.told("DataDiscarded") {
			t.Errorf("its disk is %+v; %d events", now, w.hasEvent("FailedOver"))
		}
		if err := copying(w.db.Latest()); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("a copy on its old node: %v, want a conflict", err)
		}

		w.fake.reconnect(vm.Node)
		w.until("the old copy is gone", func() (gone bool) {
			w.fake.with(func() { gone = w.fake.nodes[vm.Node].instances[vm.ID] == nil })
			return gone
		})
		if now := w.instance("vm"); now.Node != moved.Node || now.Generation != moved.Generation || w.onlyVolume().State != cluster.VolumeAttached {
			t.Errorf("after its old node has returned: %+v", now)
		}
	})
}

func TestDisplacedVMWaitsWithoutADeadline(t *testing.T) {
	inAnyNodeWorld(t, func(w *world, vm cluster.Instance) {
		for _, step := range []struct {
			kind  cluster.Kind // that finds no room
			state cluster.State
		}{{cluster.KindVM, cluster.Pending}, {cluster.KindCNCI, cluster.Scheduled}} {
			w.fake.with(func() {
				w.fake.refuse = func(r payload.PlacementRequest) *payload.PlacementFailure {
					if r.Kind == step.kind || r.Kind == cluster.KindCNCI {
						return &payload.PlacementFailure{Reason: "no room", Permanent: r.Kind == cluster.KindVM}
					}
					return nil
				}
			})
			w.cutOff(vm.Node)
			w.restart() // a new leader does not know what the lost CNCI had applied
			time.Sleep(2 * time.Minute)
			if now := w.instance("vm"); now.State != step.state || now.Reason == "" {
				t.Fatalf("without room for a %s it is %s: %s", step.kind, now.State, now.Reason)
			}
		}
		w.fake.with(func() { w.fake.refuse = nil })
		w.untilMoved(vm)
	})
}

func TestStoppedVMMovesOnlyWhenItIsStarted(t *testing.T) {
	for name, stopFirst := range map[string]bool{"before the failure": true, "after the failure": false} {
		t.Run(name, func(t *testing.T) {
			inAnyNodeWorld(t, func(w *world, vm cluster.Instance) {
				if !stopFirst {
					w.cutOff(vm.Node)
				}
				_, err := w.c.StopInstance(w.ctx, w.tenant.ID, "vm")
				require.NoError(t, err)
				time.Sleep(time.Second)
				w.cutOff(vm.Node)
				time.Sleep(time.Minute)
				if now := w.instance("vm"); now.Node != vm.Node {
					t.Fatalf("it has moved: %+v", now)
				}
				started, err := w.c.StartInstance(w.ctx, w.tenant.ID, "vm")
				if err != nil || started.State != cluster.Pending {
					t.Fatalf("started: %s, %v", started.State, err)
				}
				w.untilMoved(vm)
			})
		})
	}
}

func TestFailoverCompletesAttachmentsInProgress(t *testing.T) {
	inAnyNodeWorld(t, func(w *world, vm cluster.Instance) {
		w.volume("leaves")
		w.volume("comes")
		w.attach("leaves", "vm", cluster.VolumeAttaching)
		w.untilVolume("leaves", cluster.VolumeAttached)
		w.cutOff(vm.Node)
		w.detach("leaves", cluster.VolumeDetaching)
		w.attach("comes", "vm", cluster.VolumeAttaching)
		moved := w.untilMoved(vm)
		if w.present(w.untilVolume("leaves", cluster.VolumeAvailable), moved) || !w.present(w.untilVolume("comes", cluster.VolumeAttached), moved) {
			t.Error("its new node has the wrong volumes")
		}
	})
}

func TestServiceKeepsItsVMThroughAFailover(t *testing.T) {
	inAnyNodeWorld(t, func(w *world, _ cluster.Instance) {
		require.NoError(t, w.putVMService("db", anyNodeSpec(), ""))
		w.untilState(cluster.Active, 2)
		member := w.instance("db-1")
		w.cutOff(member.Node)
		w.untilMoved(member)
		time.Sleep(time.Minute)
		if n := len(w.instances()); n != 2 || w.instance("db-1").ID != member.ID {
			t.Errorf("there are %d instances, and db-1 is %+v", n, w.instance("db-1"))
		}
	})
}

func (w *world) putVMService(name string, spec cluster.WorkloadSpec, onLost cluster.LostPolicy) error {
	recipe, err := w.c.NewWorkload(w.tenant.ID, WorkloadRequest{Name: name, Spec: spec})
	require.NoError(w.t, err)
	request := service.Request{Tenant: w.tenant.ID, Name: name, Workload: name, Recipe: &recipe, Spec: cluster.ServiceSpec{Count: 1, OnLost: onLost}}
	return w.c.Transact(w.ctx, w.tenant.ID, func(tx store.Tx) error { _, err := service.Put(tx, w.c.site, request); return err })
}

func TestAnyNodeIsRefusedWithoutCeph(t *testing.T) {
	inAnyNodeWorld(t, func(w *world, _ cluster.Instance) {
		refused := func(what string, err error, want string) {
			t.Helper()
			if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", what, err, want)
			}
		}
		create := func(request InstanceRequest) error {
			request.Count = 1
			_, err := w.c.CreateInstances(w.ctx, w.tenant.ID, request)
			return err
		}
		_, err := w.c.CreateVolume(w.ctx, w.tenant.ID, VolumeRequest{Name: "near", SizeMiB: 1, Storage: cluster.StorageLocal})
		require.NoError(t, err)
		_, err = w.c.AttachVolume(w.ctx, w.tenant.ID, "near", "vm", cluster.VolumePlace{})
		refused("an attachment", err, "it is not in Ceph")
		refused("a new instance", create(InstanceRequest{Workload: "ha", Volumes: []VolumeAttachment{{Volume: "near"}}}), "it is not in Ceph")
		refused("a service's named volume", w.putVMService("named", anyNodeSpec(cluster.VolumeSpec{Volume: "near"}), ""), "volume near is not in Ceph")
		refused("on_lost: replace", w.putVMService("replaced", anyNodeSpec(), cluster.ReplaceLost), "omit on_lost")
		refused("a job", w.c.Transact(w.ctx, w.tenant.ID, func(tx store.Tx) error {
			_, _, err := job.Put(tx, w.c.site, job.Request{Tenant: w.tenant.ID, Name: "once", Workload: "ha"})
			return err
		}), "never starts twice")

		w.disks = ""
		w.restart()
		_, err = w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "other", Spec: anyNodeSpec()})
		refused("a new workload", err, "this cluster has no Ceph")
		refused("an earlier workload", create(InstanceRequest{Workload: "ha"}), "this cluster has no Ceph")

		spec := anyNodeSpec()
		spec.Restart = cluster.RestartOnNode
		require.NoError(t, w.putVMService("older", spec, ""))
		w.untilState(cluster.Active, 2)
		w.disks = cluster.StorageCeph
		w.restart()
		refused("a service from before Ceph", w.putVMService("older", anyNodeSpec(), ""), "is not in Ceph")
	})
}
