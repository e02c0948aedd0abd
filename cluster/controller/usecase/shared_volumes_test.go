package usecase

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/job"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// inSharingWorld has three nodes, the service loop, and the empty volumes v1, v2 and v3.
func inSharingWorld(t *testing.T, story func(w *world)) {
	t.Helper()
	inWorld(t, func(w *world) {
		w.fake.addNode(2)
		w.fake.addNode(3)
		w.services = true
		w.restart()
		for _, name := range []string{"v1", "v2", "v3"} {
			_, err := w.c.CreateVolume(w.ctx, w.tenant.ID, VolumeRequest{Name: name, SizeMiB: 1})
			require.NoError(t, err)
		}
		story(w)
	})
}

// user is a service of a manifest. A volume whose name ends with + is shared.
type user struct {
	name    string
	count   int
	volumes string
	needs   string // a service that must be started
	edit    func(*cluster.WorkloadSpec)
}

func (w *world) requestOf(u user) service.Request {
	spec := containerSpec()
	for k, word := range strings.Fields(u.volumes) {
		name, shared := strings.CutSuffix(word, "+")
		spec.Volumes = append(spec.Volumes, cluster.VolumeSpec{Volume: name, Target: "/" + string(rune('a'+k)), Shared: shared, ReadOnly: k > 0})
	}
	if u.edit != nil {
		u.edit(&spec)
	}
	recipe, err := w.c.NewWorkload(w.tenant.ID, WorkloadRequest{Name: u.name, Spec: spec})
	require.NoError(w.t, err)
	request := service.Request{Tenant: w.tenant.ID, Name: u.name, Workload: u.name, Recipe: &recipe, Force: true} // they give up volumes
	request.Spec = cluster.ServiceSpec{Count: u.count, Update: cluster.UpdatePolicy{Stable: new(cluster.Duration)}}
	if u.needs != "" {
		request.Spec.DependsOn = []cluster.Dependency{{Service: u.needs}}
	}
	return request
}

// PlanServices returns the first refusal of a plan, or which services await volumes. Package plan
// imports this one, so an external test file sets it.
var PlanServices func(ctx context.Context, c *Controller, tenant string, services []service.Request) (awaits []bool, err error)

// tryApply plans services and puts them, as the client does. It returns the first refusal.
func (w *world) tryApply(users ...user) error {
	w.t.Helper()
	var requests []service.Request
	for _, u := range users {
		requests = append(requests, w.requestOf(u))
	}
	awaits, err := PlanServices(w.ctx, w.c, w.tenant.ID, requests)
	if err != nil {
		return err
	}
	for n, request := range requests {
		request.AwaitVolumes = awaits[n]
		require.NoError(w.t, w.c.Transact(w.ctx, w.tenant.ID, func(tx store.Tx) error { _, err := service.Put(tx, w.c.site, request); return err }))
	}
	return nil
}

// applyUsers applies services, and waits until all services are complete.
func (w *world) applyUsers(users ...user) {
	w.t.Helper()
	require.NoError(w.t, w.tryApply(users...))
	w.until("all services are complete", func() bool {
		_, err := w.db.Update(w.ctx, passProbes)
		require.NoError(w.t, err)
		r := w.db.Latest()
		return !slices.ContainsFunc(slices.Collect(state.Services.All(r)), func(s cluster.Service) bool {
			if s.Rollout.Halted() {
				w.t.Fatalf("service %s is %s: %s", s.Name, s.Rollout.State, s.Rollout.Reason)
			}
			return s.Rollout.State != cluster.RolloutComplete || !service.StatusOf(r, s).Settled
		})
	})
}

// expectMounts compares a volume's mounts, as INSTANCE/TARGET with + if shared, and checks that
// their instances are on its node.
func (w *world) expectMounts(name, want string) cluster.Volume {
	w.t.Helper()
	v, err := w.c.Volume(w.ctx, w.tenant.ID, name)
	require.NoError(w.t, err)
	var mounts []string
	for _, m := range v.Mounts() {
		i := w.instance(m.Instance)
		if mounts = append(mounts, i.Name+m.Place.Target); m.Place.Shared {
			mounts[len(mounts)-1] += "+"
		}
		if i.Node != v.Node {
			w.t.Errorf("%s is on node %q, and its volume %s on %q", i.Name, i.Node, name, v.Node)
		}
	}
	if slices.Sort(mounts); strings.Join(mounts, " ") != want {
		w.t.Fatalf("%s has the mounts %q, want %q", name, mounts, want)
	}
	return v
}

func (w *world) expectRefusal(err error, text string) {
	w.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		w.t.Errorf("the error is %v, want one with %q", err, text)
	}
}

func (w *world) createSharers(name string, count int, volumes ...string) error {
	request := InstanceRequest{Workload: "web", Name: name, Count: count}
	for _, word := range volumes {
		volume, shared := strings.CutSuffix(word, "+")
		request.Volumes = append(request.Volumes, VolumeAttachment{Volume: volume, Place: cluster.VolumePlace{Target: "/" + volume, Shared: shared}})
	}
	_, err := w.c.CreateInstances(w.ctx, w.tenant.ID, request)
	return err
}

// Only the service that still waits for its dependency ties the other two together.
func TestSharersGetOneNodeWithRoomForAll(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		var free []payload.PlacementRequest // that may choose any node
		open := false
		w.fake.with(func() {
			w.fake.refuse = func(r payload.PlacementRequest) *payload.PlacementFailure {
				if r.Kind == cluster.KindContainer && !open {
					return &payload.PlacementFailure{Reason: "full"}
				} else if r.Kind == cluster.KindContainer && r.Node == "" {
					free = append(free, r)
				}
				return nil
			}
		})
		users := []user{{name: "a", count: 2, volumes: "v1+ v1+"}, {name: "c", count: 1, volumes: "v2+"}, {name: "b", count: 1, volumes: "v1+ v2+", needs: "c"}}
		require.NoError(t, w.tryApply(users...))
		w.untilState(cluster.Pending, 3)
		w.restart()
		w.fake.with(func() { open = true })
		w.applyUsers()
		one, two := w.expectMounts("v1", "a-1/a+ a-1/b+ a-2/a+ a-2/b+ b-1/a+"), w.expectMounts("v2", "b-1/b+ c-1/a+")
		w.fake.with(func() {
			if one.Node != two.Node || len(free) != 1 || free[0].Others.MemoryMiB != 3*64 {
				t.Errorf("the volumes are on %s and %s, after the requests %+v", one.Node, two.Node, free)
			}
		})
	})
}

// The scheduler has chosen nodes for two instances before others tie them together.
func TestPlacementCannotSplitSharers(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		w.fake.with(func() {
			w.fake.refuse = func(payload.PlacementRequest) *payload.PlacementFailure {
				return &payload.PlacementFailure{Reason: "full"}
			}
		})
		require.NoError(t, w.createSharers("a", 1, "v1+"))
		require.NoError(t, w.createSharers("c", 1, "v2+"))
		require.NoError(t, w.createSharers("b", 2, "v1+", "v2+"))
		w.untilState(cluster.Pending, 4)
		var late payload.Placed
		for k, name := range []string{"a", "c"} {
			late.Decisions = append(late.Decisions, payload.Decision{Instance: w.instance(name).ID, Generation: 1, Node: w.fake.order[k]})
		}
		w.fake.with(func() { w.fake.refuse = nil; w.fake.tell(w.fake.id.String(), ssntp.Placed, late) })
		w.untilState(cluster.Active, 4)
		w.expectMounts("v1", "a/v1+ b-1/v1+ b-2/v1+")
		w.expectMounts("v2", "b-1/v2+ b-2/v2+ c/v2+")
	})
}

func TestSharingChangesByApply(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		w.applyUsers(user{name: "app", count: 1, volumes: "v1"}, user{name: "far", count: 3})
		home := w.expectMounts("v1", "app-1/a").Node
		w.expectRefusal(w.tryApply(user{name: "init", count: 1, volumes: "v1+"}), "service app uses it")

		// The new sharer must start while the old instance still has the volume for itself.
		w.applyUsers(user{name: "init", count: 1, volumes: "v1+"}, user{name: "app", count: 1, volumes: "v1+", needs: "init"})
		w.expectMounts("v1", "app-1/a+ init-1/a+")

		// Instances on other nodes are replaced, and start-first has no need to stop any.
		w.applyUsers(user{name: "far", count: 3, volumes: "v1+"})
		w.expectMounts("v1", "app-1/a+ far-1/a+ far-2/a+ far-3/a+ init-1/a+")
		w.applyUsers(user{name: "far", count: 1, volumes: "v1+"})
		w.applyUsers(user{name: "far", count: 1, volumes: "v1+", edit: func(s *cluster.WorkloadSpec) { s.Image, s.Drain = "next", cluster.StartFirst }})
		w.expectMounts("v1", "app-1/a+ far-2/a+ init-1/a+")

		// It stops sharing with a new instance, before those that depend on it give the volume up.
		w.expectRefusal(w.tryApply(user{name: "init", count: 1, volumes: "v1"}), "uses it")
		newer := func(s *cluster.WorkloadSpec) { s.Image = "newer" }
		w.applyUsers(user{name: "init", count: 1, volumes: "v1", edit: newer}, user{name: "app", count: 1, needs: "init"}, user{name: "far", count: 1})
		w.expectMounts("v1", "init-1/a+")
		w.expectRefusal(w.createSharers("late", 1, "v1+"), "does not share it")

		// It moves, whatever the order, unless the two would wait for each other.
		w.applyUsers(user{name: "far", count: 1, volumes: "v1"}, user{name: "init", count: 1, volumes: "v2", edit: newer})
		if v := w.expectMounts("v1", "far-2/a"); v.Node != home {
			t.Errorf("the volume has moved from node %s to %s", home, v.Node)
		}
		w.expectRefusal(w.tryApply(user{name: "far", count: 1, volumes: "v2"}, user{name: "init", count: 1, volumes: "v1", edit: newer}), "in an earlier apply")
		w.expectRefusal(w.tryApply(user{name: "init", count: 1, volumes: "v1", edit: newer}, user{name: "far", count: 1, needs: "init"}), "in an earlier apply")
	})
}

// Two services on different nodes get a new volume at the same time.
func TestRunningServicesMeetAtANewVolume(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		w.applyUsers(user{name: "a", count: 2}, user{name: "b", count: 1})
		w.applyUsers(user{name: "a", count: 2, volumes: "v1+"}, user{name: "b", count: 1, volumes: "v1+"})
		w.expectMounts("v1", "a-1/a+ a-2/a+ b-1/a+")
	})
}

func TestRefusalsOfSharers(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		require.NoError(t, w.createSharers("a", 2, "v1+"))
		w.untilState(cluster.Active, 2)
		require.NoError(t, w.createSharers("c", 1, "v2+"))
		require.NoError(t, w.createSharers("alone", 1, "v3"))
		w.untilState(cluster.Active, 4)
		w.expectRefusal(w.tryApply(user{name: "b", count: 1, volumes: "v1+ v2+"}), "and volume v2 is on node")
		w.expectRefusal(w.createSharers("x", 1, "v1"), "shares it")
		w.expectRefusal(w.createSharers("x", 1, "v3+"), "does not share it")
		w.expectRefusal(w.createSharers("x", cluster.MaxVolumeMounts-1, "v1+"), "the limit is")
		w.expectRefusal(w.tryApply(user{name: "b", count: cluster.MaxVolumeMounts + 1, volumes: "v1+"}), "the limit is")
		w.expectRefusal(w.tryApply(user{name: "b", count: 2, volumes: "v1+", edit: func(s *cluster.WorkloadSpec) { s.Requirements.Spread = "b" }}), "remove requirements.spread")

		_, err := w.c.StopInstance(w.ctx, w.tenant.ID, "a-1")
		require.NoError(t, err)
		w.untilState(cluster.Stopped, 1)
		_, err = w.c.DetachVolume(w.ctx, w.tenant.ID, "v1")
		w.expectRefusal(err, "a-2 is active")
		_, err = w.c.DeleteVolume(w.ctx, w.tenant.ID, "v1", false)
		w.expectRefusal(err, "and 1 more share it")
		w.expectMounts("v1", "a-1/v1+ a-2/v1+")

		_, err = w.c.DeleteInstance(w.ctx, w.tenant.ID, "a-2", false)
		require.NoError(t, err)
		w.until("a-2 is gone", func() bool { return len(w.instances()) == 3 })
		w.expectMounts("v1", "a-1/v1+")
		_, err = w.c.DetachVolume(w.ctx, w.tenant.ID, "v1")
		require.NoError(t, err)
		if v := w.expectMounts("v1", ""); v.State != cluster.VolumeAvailable || v.Node == "" {
			t.Errorf("the detached volume is %+v", v)
		}
	})
}

// A sharer that is still starting may have written to the volume, so neither a refusal nor a
// deletion of another sharer frees it for other nodes. Once all have left, it is free.
func TestNewVolumeStaysWhileASharerIsOnItsNode(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		w.fake.with(func() {
			w.fake.onStart = func(_ string, s payload.Start) (cluster.State, string, bool) {
				switch s.Name {
				case "slow":
					return cluster.Starting, "", false
				case "refused":
					return cluster.Failed, "no space", true
				}
				return "", "", false
			}
		})
		require.NoError(t, w.createSharers("slow", 1, "v1+"))
		w.untilState(cluster.Starting, 1)
		home := w.expectMounts("v1", "slow/v1+").Node
		require.NoError(t, w.createSharers("refused", 1, "v1+"))
		w.until("it has left the node", func() bool { i := w.instance("refused"); return len(i.Refusals) > 0 && i.Node == "" })
		for left, name := range []string{"refused", "slow"} {
			if v, _ := w.c.Volume(w.ctx, w.tenant.ID, "v1"); v.Node != home {
				t.Fatalf("before %s is deleted, the volume is on node %q", name, v.Node)
			}
			_, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, name, false)
			require.NoError(t, err)
			w.until("it is gone", func() bool { return len(w.instances()) == 1-left })
		}
		if v := w.expectMounts("v1", ""); v.Node != "" {
			t.Errorf("the unused volume is still on node %s", v.Node)
		}
	})
}

func TestSharersStayWithTheirData(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		require.NoError(t, w.createSharers("a", 2, "v1+"))
		w.untilState(cluster.Active, 2)
		home := w.expectMounts("v1", "a-1/v1+ a-2/v1+").Node
		w.evacuate(home, false)
		time.Sleep(time.Minute)
		w.untilState(cluster.Active, 2)
		w.expectMounts("v1", "a-1/v1+ a-2/v1+")

		w.fake.disconnect(home)
		w.untilState(cluster.Missing, 2)
		w.evacuate(home, true)
		w.untilState(cluster.Failed, 2)
		w.expectRefusal(w.createSharers("x", 1, "v1+"), "it is lost")
	})
}

func TestOneOffSharesAnExclusiveVolume(t *testing.T) {
	inSharingWorld(t, func(w *world) {
		w.applyUsers(user{name: "db", count: 1, volumes: "v1"})
		spec := containerSpec().WithDefaults()
		spec.OneOff, spec.Volumes = &cluster.OneOff{}, []cluster.VolumeSpec{{Volume: "v1", Target: "/a", Shared: true}}
		var j cluster.Job
		require.NoError(t, w.c.Transact(w.ctx, w.tenant.ID, func(tx store.Tx) (err error) {
			j, err = job.StartOneOff(tx, w.c.site, cluster.Workload{Name: "task", Tenant: w.tenant.ID, Spec: spec}, cluster.JobSpec{})
			return err
		}))
		w.until("the one-off runs", func() bool {
			return slices.Collect(state.Instances.By(w.db.Latest(), state.ByJob, j.ID))[0].State == cluster.Active
		})
		both := "db-1/a+ " + j.Name + "-1-1/a+"
		w.expectMounts("v1", both)

		// The service is replaced meanwhile, and nobody else may join.
		w.applyUsers(user{name: "db", count: 1, volumes: "v1", edit: func(s *cluster.WorkloadSpec) { s.Command = []string{"v2"} }})
		w.expectMounts("v1", both)
		w.expectRefusal(w.createSharers("other", 1, "v1+"), "does not share it")
		w.expectRefusal(w.tryApply(user{name: "second", count: 1, volumes: "v1+"}), "service db uses it")
	})
}
