package usecase

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

// cephWorld is a world of three nodes whose file systems are in Ceph. It models the images' tokens,
// and checks each start against them. The fake cluster's lock guards its maps.
type cephWorld struct {
	*world
	images map[string]*fakeImage // by volume
	cut    map[string]bool       // nodes that do not reach Ceph
	had    map[string]string     // the volume at each target of each instance's name
}

type fakeImage struct {
	token uint64
	node  *fakeNode // that mounted it last
	users []*fakeInstance
	made  bool
}

func inCephWorld(t *testing.T, story func(w cephWorld)) {
	t.Helper()
	inSharingWorld(t, func(base *world) {
		w := cephWorld{base, map[string]*fakeImage{}, map[string]bool{}, map[string]string{}}
		w.disks, w.files, w.tasks = cluster.StorageCeph, cluster.StorageCeph, w.probe
		w.fake.with(func() { w.fake.onStart = w.mount })
		w.restart()
		time.Sleep(time.Minute)
		story(w)
	})
}

func (w cephWorld) probe(_ context.Context, node string, request task.Request, _ task.Report) (result task.Result, err error) {
	w.fake.with(func() {
		if request.ProbeStorage && w.cut[node] || !w.fake.nodes[node].connected {
			err = cluster.ErrUnavailable
		}
	})
	if request.Snapshot != nil {
		result.Parts = request.Snapshot.Capture.Volumes
	}
	return result, err
}

func (w cephWorld) mount(id string, s payload.Start) (cluster.State, string, bool) {
	node := w.fake.nodes[id]
	for _, v := range s.Volumes {
		if v.Storage != cluster.StorageCeph {
			continue
		}
		image := cmp.Or(w.images[v.ID], &fakeImage{node: node})
		if v.Token < image.token {
			return cluster.Failed, "the volume was taken over", false
		}
		if had := w.had[s.Name+v.Target]; had != "" && had != v.ID || image.made && !v.Made {
			w.t.Errorf("%s may start with empty data at %s", s.Name, v.Target)
		}
		for _, other := range image.users {
			recorded, _ := state.PeekInstance(w.db.Latest(), other.Instance)
			switch {
			case image.node.instances[other.Instance] != other || state.Ended(other.State):
			case v.Token == image.token && image.node != node:
				w.t.Errorf("%s and %s have volume %s on two nodes under one token", s.Name, recorded.Name, v.Name)
			case v.Token > image.token && recorded.Node == image.node.id && recorded.Generation == other.Generation:
				w.t.Errorf("%s takes volume %s from its sharer %s", s.Name, v.Name, recorded.Name)
			case v.Token > image.token:
				other.sealed = true
			}
		}
		if v.Token > image.token || image.node != node {
			image.users = nil
		}
		image.token, image.node, image.made = v.Token, node, v.Made
		image.users = append(image.users, node.instances[s.Instance])
		w.images[v.ID], w.had[s.Name+v.Target] = image, v.ID
		tokens := map[string]uint64{}
		maps.Copy(tokens, node.tokens)
		tokens[v.ID], node.tokens = v.Token, tokens
	}
	return "", "", false
}

// reach changes whether nodes reach Ceph, without their noticing.
func (w cephWorld) reach(reached bool, nodes ...string) {
	w.fake.with(func() {
		for _, id := range nodes {
			w.cut[id] = !reached
		}
	})
}

// notice has a node report whether it reaches Ceph.
func (w cephWorld) notice(id string) {
	w.fake.with(func() {
		node := w.fake.nodes[id]
		if node.storages, node.faults = []cluster.Storage{cluster.StorageCeph}, nil; w.cut[id] {
			node.storages, node.faults = nil, []payload.Fault{{Cause: cluster.CauseStorage, Reason: "its mounts hang"}}
		}
		w.fake.inventory(node)
	})
}

// untilServing waits until n instances of services run, none of them on a node.
func (w cephWorld) untilServing(n int, except string) {
	w.t.Helper()
	w.until("the services run, and not on node "+except, func() bool {
		_, err := w.db.Update(w.ctx, passProbes)
		require.NoError(w.t, err)
		time.Sleep(time.Second / 4)
		idle := func(i cluster.Instance) bool { return i.Service == "" || !state.Runs(i) || i.Node == except }
		return len(slices.DeleteFunc(w.instances(), idle)) == n
	})
}

// Nodes fail in the middle of random changes. Without any help the services must run again, and
// cephWorld.mount checks each start on the way.
func TestSharersOfCephSurviveRandomFailures(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inCephWorld(t, func(w cephWorld) {
				random := rand.New(rand.NewPCG(seed, 0))
				users := []user{{name: "db", count: 1, volumes: "v1+ v3"}, {name: "app", count: 2, volumes: "v2+ v1+"}}
				w.applyUsers(users...)
				for round := range 5 {
					node := w.instance("db-1").Node
					for step := range 3 {
						w.changeRandomly(random, users, fmt.Sprint(round, step))
						time.Sleep(time.Duration(random.IntN(25)) * time.Millisecond)
					}
					w.failRandomly(random, node, func() { w.untilServing(3, node) })
					time.Sleep(time.Duration(random.IntN(40)) * time.Second)
					w.untilServing(3, "")
				}
			})
		})
	}
}

// changeRandomly makes a user's request, which may be refused.
func (w cephWorld) changeRandomly(random *rand.Rand, users []user, version string) {
	switch u := users[random.IntN(len(users))]; random.IntN(7) {
	case 0:
		u.edit = func(s *cluster.WorkloadSpec) { s.Environment = map[string]string{"VERSION": version} }
		_ = w.tryApply(u)
	case 1:
		_, _ = w.c.DeleteInstance(w.ctx, w.tenant.ID, u.name+"-1", false)
	case 2:
		_ = w.createSharers("guest", 1, "v2+")
	case 3:
		_, _ = w.c.StopInstance(w.ctx, w.tenant.ID, "guest")
	case 4:
		_, _ = w.c.StartInstance(w.ctx, w.tenant.ID, "guest")
	case 5:
		_, _ = w.c.DeleteInstance(w.ctx, w.tenant.ID, "guest", false)
	case 6:
		w.restart()
	}
}

// failRandomly takes a node out of service until await returns, or for about the grace period.
func (w cephWorld) failRandomly(random *rand.Rand, node string, await func()) {
	how := random.IntN(4)
	switch w.t.Logf("failure %d of node %s", how, node); how {
	case 0:
		await = func() { time.Sleep(30*time.Second + time.Duration(random.IntN(40)-10)*time.Millisecond) }
		fallthrough
	case 1:
		w.fake.disconnect(node)
		await()
		w.fake.reconnect(node)
	case 2:
		w.reach(false, node)
		w.notice(node)
		await()
		w.reach(true, node)
		w.notice(node)
	case 3:
		w.evacuate(node, false)
		await()
		require.NoError(w.t, second(w.c.RestoreNode(w.ctx, node)))
	}
}
