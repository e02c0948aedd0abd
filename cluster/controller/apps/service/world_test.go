package service

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const tenant = "11111111-1111-4111-8111-111111111111"

// world has the real use cases, plan and store around the service web. It plays the reconciler and
// three nodes. Instances of the image "broken" never become ready, and those of "postgres…" have
// VOLUME data in /db. Nothing but the store outlives a plan, so each one may be a new leader's.
type world struct {
	*testing.T
	db    *store.DB
	env   loop.Env
	sick  map[string]bool          // names of instances that fail their check
	lives map[string]time.Duration // how long the programs of images run, unless for ever
	turn  int                      // of the nodes
	floor int                      // the service must not take its ready instances below this
}

func inWorld(t *testing.T, story func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		w := &world{T: t, db: db, sick: map[string]bool{}}
		w.env = loop.Env{Store: db, Logger: slog.New(slog.DiscardHandler), Overcommit: cluster.DefaultOvercommit()}
		w.must(func(tx store.Tx) (err error) {
			for _, id := range []string{"a", "b", "c"} {
				err = errors.Join(err, state.Nodes.Put(tx, cluster.Node{
					ID: id, State: cluster.NodeReady, Roles: []cluster.NodeRole{cluster.Compute}, Kinds: []cluster.Kind{cluster.KindContainer},
					Features: cluster.Features(), Capacity: cluster.Resources{CPU: 64 * cluster.VCPU, MemoryMiB: 1 << 16},
				}))
			}
			return errors.Join(err,
				looptest.PutTenant(tx, cluster.Tenant{ID: tenant, Name: "red", SubnetBits: 26, Quota: cluster.NoQuota()}),
				state.Secrets.Add(tx, cluster.Secret{ID: uuid.NewString(), Tenant: tenant, Name: "password", Version: 1}))
		})
		story(w)
	})
}

func (w *world) try(change func(store.Tx) error) error {
	_, err := w.db.Update(w.Context(), change)
	return err
}

func (w *world) must(change func(store.Tx) error) {
	w.Helper()
	w.ok(w.try(change))
}

func (w *world) ok(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) refused(err error, text string) {
	w.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		w.Errorf("the error is %v, want one with %q", err, text)
	}
}

func container(image string, drain cluster.DrainOrder, volumes ...cluster.VolumeSpec) cluster.WorkloadSpec {
	return cluster.WorkloadSpec{
		Kind: cluster.KindContainer, Image: image, Drain: drain, Volumes: volumes, OnExit: cluster.RestartAlways,
		Options: cluster.Options{Secrets: []string{"password"}},
	}
}

func (w *world) put(spec cluster.WorkloadSpec, count int, options ...func(*Request)) error {
	recipe := cluster.Workload{ID: uuid.NewString(), Name: "web", Tenant: tenant, Spec: spec.WithDefaults()}
	request := Request{Tenant: tenant, Name: "web", Workload: "web", Recipe: &recipe}
	request.Spec = cluster.ServiceSpec{Count: count, Update: cluster.UpdatePolicy{Stable: new(cluster.Duration(2 * time.Second)), Deadline: cluster.Duration(20 * time.Second)}}
	for _, option := range options {
		option(&request)
	}
	return w.try(func(tx store.Tx) error { _, err := Put(tx, w.env.Site, request); return err })
}

func forced(r *Request) { r.Force = true }

// deploy puts the service, and waits for its update to end in a state.
func (w *world) deploy(want cluster.RolloutState, spec cluster.WorkloadSpec, count int, options ...func(*Request)) {
	w.Helper()
	w.ok(w.put(spec, count, options...))
	w.settle(want)
}

func (w *world) service() cluster.Service {
	s, _ := state.Services.Find(w.db.Latest(), tenant, "web")
	return s
}

func (w *world) act(change func(store.Tx, *cluster.Service) error) error {
	return w.try(func(tx store.Tx) error { return change(tx, new(w.service())) })
}

func (w *world) scale(count int, force bool) error {
	return w.act(func(tx store.Tx, s *cluster.Service) error { return Scale(tx, w.env.Site, s, count, force) })
}

func (w *world) rollBack(force bool) error {
	return w.act(func(tx store.Tx, s *cluster.Service) error { return RollBack(tx, w.env.Site, s, force) })
}

func (w *world) instances() []cluster.Instance {
	all := slices.DeleteFunc(slices.Collect(state.Instances.All(w.db.Latest())), cluster.Instance.IsCNCI)
	slices.SortFunc(all, func(a, b cluster.Instance) int { return a.Number - b.Number })
	return all
}

func (w *world) instance(name string) cluster.Instance {
	w.Helper()
	i, err := state.Instances.Find(w.db.Latest(), tenant, name)
	w.ok(err)
	return i
}

// expect compares the instances, each as NUMBER:REVISION.GENERATION, with its state if unready.
func (w *world) expect(want string) {
	w.Helper()
	if got := w.summary(); got != want {
		w.Fatalf("the instances are %q, want %q; %s", got, want, StatusOf(w.db.Latest(), w.service()).Reason)
	}
}

func (w *world) summary() string {
	var all []string
	for _, i := range w.instances() {
		all = append(all, fmt.Sprintf("%d:%d.%d", i.Number, i.Revision, i.Generation))
		if !i.Ready() {
			all[len(all)-1] += "/" + string(i.State)
		}
	}
	return strings.Join(all, " ")
}

func (w *world) ready() (n int) {
	for _, i := range w.instances() {
		if i.Ready() {
			n++
		}
	}
	return n
}

func edit[T any](w *world, table *store.Table[T], key string, change func(*T)) {
	w.Helper()
	w.must(func(tx store.Tx) error {
		row, err := table.Get(tx, key)
		change(&row)
		return errors.Join(err, table.Put(tx, row))
	})
}

func (w *world) setNode(id string, to cluster.NodeState) {
	edit(w, state.Nodes, id, func(n *cluster.Node) { n.State, n.Evacuated = to, to == cluster.NodeMaintenance })
}

func (w *world) limit(instances cluster.Limit) {
	edit(w, state.Tenants, tenant, func(t *cluster.Tenant) { t.Quota.Instances = instances })
}

func (w *world) rotate() {
	secret, _ := state.Secrets.Find(w.db.Latest(), tenant, "password")
	edit(w, state.Secrets.Table, secret.ID, func(s *cluster.Secret) { s.Version++ })
}

func (w *world) deleteInstance(i cluster.Instance) {
	edit(w, state.Instances.Table, i.ID, func(i *cluster.Instance) { state.WantDeleted(i, time.Now()) })
}

// plan advances the service until it rests, and checks its promises.
func (w *world) plan() {
	w.Helper()
	for n := 0; w.service().ID != ""; n++ {
		before, ready, summary := w.db.Latest(), w.ready(), w.summary()
		_, err := advance(w.Context(), w.env, w.service().ID, situation{cutOff: state.MostNodesMissing(before)})
		w.ok(err)
		if now := w.ready(); now < min(ready, w.floor) || n > 20 {
			w.Fatalf("plan %d goes from %q to %q; the floor is %d", n, summary, w.summary(), w.floor)
		}
		if w.db.Latest().Revision() == before.Revision() {
			return
		}
	}
}

// tick lets a second pass, in which the chosen instances take one step each.
func (w *world) tick(chosen func() bool) {
	w.Helper()
	w.plan()
	time.Sleep(time.Second)
	for _, i := range w.instances() {
		if chosen() {
			w.must(func(tx store.Tx) error { return w.step(tx, i) })
		}
	}
	w.plan()
}

func (w *world) run(seconds int) {
	w.Helper()
	for range seconds {
		w.tick(func() bool { return true })
	}
}

// settle runs until the update has ended in a state.
func (w *world) settle(want cluster.RolloutState) {
	w.Helper()
	for range 300 {
		w.run(1)
		if s := w.service(); s.Rollout.State == want && (s.Rollout.Halted() || s.ID == "" || StatusOf(w.db.Latest(), s).Settled) {
			return
		}
	}
	w.Fatalf("the update is %s, want %s; %q, numbers %v; %s", w.service().Rollout.State, want, w.summary(), w.service().Numbers, StatusOf(w.db.Latest(), w.service()).Reason)
}

// step does for one instance what the reconciler and its node would do next.
func (w *world) step(tx store.Tx, i cluster.Instance) (err error) {
	if subnet, _ := state.Subnets.Get(tx, i.Subnet); subnet.CNCI == "" {
		cnci := state.NewCNCI(subnet, time.Now())
		cnci.State, subnet.CNCI = cluster.Active, cnci.ID
		err = errors.Join(state.Instances.Put(tx, cnci), state.Subnets.Put(tx, subnet))
	}
	before, now := i, time.Now().UTC()
	node, _ := state.Nodes.Get(tx, i.Node)
	verdict := cluster.HealthPassing
	if i.Spec.Image == "broken" || w.sick[i.Name] || i.Spec.Health.WithDefaults().Port == wrongPort {
		verdict = cluster.HealthFailed
	}
	switch {
	case node.State == cluster.NodeMissing:
		if !state.Ended(i.State) && i.State != cluster.Deleting {
			state.Enter(&i, cluster.Missing, "", now)
		}
	case i.State == cluster.Deleting:
		for v := range state.Volumes.By(tx, state.ByInstance, i.ID) {
			if v.Ephemeral {
				err = errors.Join(err, state.Volumes.Remove(tx, v))
				continue
			}
			state.DetachVolume(&v)
			err = errors.Join(err, state.Volumes.Put(tx, v))
		}
		return errors.Join(err, state.ReleaseAddress(tx, i), state.Instances.Remove(tx, i))
	case state.Ended(i.State):
	case i.Desired == cluster.WantStopped:
		state.Enter(&i, cluster.Stopped, "", now)
	case i.State == cluster.Pending, i.State == cluster.Stopping:
		for ready := false; !ready; w.turn++ {
			node, _ = state.Nodes.Get(tx, string("abc"[w.turn%3]))
			ready = node.State == cluster.NodeReady
		}
		i.Node = node.ID
		state.Enter(&i, cluster.Scheduled, "", now)
	case i.State == cluster.Active && w.lives[i.Spec.Image] > 0 && now.Sub(i.Changed) >= w.lives[i.Spec.Image]:
		exit(&i, now)
	case i.State != cluster.Active:
		i.Bound, i.ImageVolumes = true, cluster.NoImageVolumes
		if strings.HasPrefix(i.Spec.Image, "postgres") {
			i.ImageVolumes = cluster.HasImageVolumes
			if slices.ContainsFunc(i.Spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Target == "/db" }) {
				i.ImageVolumes = cluster.CoveredImageVolumes
			}
		}
		state.Enter(&i, cluster.Active, "", now)
	case i.Probe.Status != verdict:
		i.Probe = cluster.Verdict{Status: verdict, Since: now}
	}
	if i.State == before.State && i.Probe == before.Probe {
		return err
	}
	return errors.Join(err, state.Instances.Put(tx, i))
}

// exit ends the program of an instance, which its node restarts if on_exit says so. Only that of
// the image "task…" succeeds.
func exit(i *cluster.Instance, now time.Time) {
	code := 1
	if strings.HasPrefix(i.Spec.Image, "task") {
		code = 0
	}
	if !i.Spec.OnExit.Restarts(&code) {
		state.Enter(i, cluster.Exited, fmt.Sprint("code ", code), now)
		i.ExitCode = &code
		return
	}
	state.Enter(i, cluster.Starting, "code 1", now)
	state.NoteCrash(i, i.Crashes() == 0, now)
	i.Restarts++
}

// volumes lists the volumes, each with its instance and position.
func (w *world) volumes() string {
	var all []string
	for v := range state.Volumes.All(w.db.Latest()) {
		if v.Instance != "" {
			v.Name += fmt.Sprintf("@%s/%d", state.InstanceName(w.db.Latest(), v.Instance), v.Place.Number)
		}
		all = append(all, v.Name)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func (w *world) expectVolumes(want string) {
	w.Helper()
	if got := w.volumes(); got != want {
		w.Errorf("the volumes are %q, want %q", got, want)
	}
}
