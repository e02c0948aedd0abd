package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// after a request; by then the node has begun with most of them
const latestKill = 400 * time.Millisecond

// underKills is a cluster whose daemons, and what runs virtual machines, are killed while blue's
// requests are done. A request that the kill kept from an answer is made again, as a user would.
type underKills struct {
	*machine
	random         *rand.Rand
	blue, operator *client.Client
}

// newUnderKills sets the cluster up. Each test has a stream of random numbers of its own.
func newUnderKills(t *testing.T, stream uint64) *underKills {
	t.Helper()
	u := &underKills{machine: newMachine(t), random: rand.New(rand.NewPCG(seed(t), stream))}
	u.must("setup")
	u.operator = u.user(singlevm.OperatorName)
	u.blue = u.operator.ForTenant("blue")
	return u
}

// strike makes a request, and kills something at some moment of what comes of it, more often an
// early one. What is not there yet is killed when it comes, if that is soon.
func (u *underKills) strike(victim string, request func()) {
	u.Helper()
	request()
	if victim == "" {
		return
	}
	begun, part := time.Now(), u.random.Float64()
	<-time.After(time.Duration(part * part * float64(latestKill)))
	found := u.victims(victim)
	for len(found) == 0 && time.Since(begun) < latestKill {
		<-time.After(5 * time.Millisecond)
		found = u.victims(victim)
	}
	u.Logf("%s after the request %d of %s are killed", time.Since(begun), machinetest.Kill(u, found...), victim)
}

// victims are the cluster's processes of a daemon, or those that run its virtual machines.
func (u *underKills) victims(name string) []machinetest.Process {
	u.Helper()
	if name == "qemu" {
		return slices.DeleteFunc(u.marked(), func(p machinetest.Process) bool { return !machinetest.Words(qemu.Binary)(p) })
	}
	return u.daemon(name)
}

// insist repeats a request while the controller does not answer, or has the user wait. Whether it
// was done all the same, done says.
func (u *underKills) insist(what string, request func() error, done func() bool) {
	u.Helper()
	var last error
	machinetest.Eventually(u, what, commandLimit, func() bool {
		if last != nil && done != nil && done() {
			return true
		}
		if last = request(); last != nil && !passes(last) {
			u.Fatalf("%s: %v", what, last)
		}
		return last == nil
	})
}

// passes says that the same request can succeed later, without anything else being done: nobody
// answered, or what it is about is between states, as an instance is that has just been killed.
func passes(refusal error) bool {
	return errors.Is(refusal, cluster.ErrUnavailable) || errors.Is(refusal, cluster.ErrTimeout) ||
		errors.Is(refusal, cluster.ErrConflict) && strings.Contains(refusal.Error(), "; wait until ")
}

func (u *underKills) instance(ctx context.Context, name string) (found api.Instance) {
	u.Helper()
	u.insist("look at instance "+name, func() (err error) { found, err = u.blue.Instance(ctx, name); return err }, nil)
	return found
}

// newInstance makes an instance that has the name of its workload.
func (u *underKills) newInstance(ctx context.Context, workload, victim string, volumes ...api.InstanceVolume) {
	u.Helper()
	u.strike(victim, func() {
		_, err := u.blue.CreateInstances(ctx, api.CreateInstances{Workload: workload, Name: workload, Volumes: volumes})
		if err != nil {
			u.Fatal(err)
		}
	})
	u.reaches(ctx, workload, cluster.Active)
}

func (u *underKills) stop(ctx context.Context, name, victim string) {
	u.Helper()
	u.reaches(ctx, name, cluster.Active)
	u.strike(victim, func() {
		u.insist("stop "+name, func() error { _, err := u.blue.StopInstance(ctx, name); return err }, nil)
	})
	u.reaches(ctx, name, cluster.Stopped)
}

func (u *underKills) start(ctx context.Context, name, victim string) {
	u.Helper()
	u.strike(victim, func() {
		u.insist("start "+name, func() error { _, err := u.blue.StartInstance(ctx, name); return err }, nil)
	})
	u.reaches(ctx, name, cluster.Active)
}

func (u *underKills) reaches(ctx context.Context, name string, state cluster.State) {
	u.Helper()
	becomes(u, "instance "+name, state, func() (cluster.State, string) {
		now := u.instance(ctx, name)
		return now.State, now.Reason
	})
}

// becomes waits for a state, and says how it was last when that does not come.
func becomes[S comparable](t testing.TB, what string, wanted S, look func() (state S, reason string)) {
	t.Helper()
	var state S
	var reason string
	defer func() {
		if t.Failed() {
			t.Logf("%s is %v: %s", what, state, reason)
		}
	}()
	machinetest.Eventually(t, fmt.Sprintf("%s is %v", what, wanted), commandLimit, func() bool {
		state, reason = look()
		return state == wanted
	})
}

func (u *underKills) delete(ctx context.Context, name, victim string) {
	u.Helper()
	gone := func() bool {
		_, err := u.blue.Instance(ctx, name)
		return errors.Is(err, cluster.ErrNotFound)
	}
	u.strike(victim, func() {
		u.insist("delete "+name, func() error { _, err := u.blue.DeleteInstance(ctx, name); return err }, gone)
	})
	machinetest.Eventually(u, name+" is gone", commandLimit, gone)
}

// used is what blue has of each quota.
func (u *underKills) used(ctx context.Context) map[string]float64 {
	u.Helper()
	used := make(map[string]float64)
	u.insist("ask for the quota", func() error {
		quota, err := u.operator.Quota(ctx, "blue")
		for _, item := range quota.Items {
			used[item.Name] = item.Used
		}
		return err
	}, nil)
	return used
}
