package usecase

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp"
)

var otherStorage = map[cluster.Storage]cluster.Storage{cluster.StorageCeph: cluster.StorageLocal, cluster.StorageLocal: cluster.StorageCeph}

// converter is a world in which the containers a and b share the volume v1, and whose nodes convert
// it as task.Move describes. The fake cluster's lock guards its fields.
type converter struct {
	haul
	node     string
	attempts map[string]*task.Attempt
	copies   map[cluster.Storage]bool // that are in place
	newest   cluster.Storage          // the copy that the last start has used
	step     task.MoveStep            // in progress
	refuse   task.MoveStep            // the node fails it once
	mute     task.MoveStep            // the node loses its answer once
}

func inConverter(t *testing.T, story func(c *converter)) {
	inSharingWorld(t, func(w *world) {
		c := &converter{haul: haul{world: w}, attempts: map[string]*task.Attempt{}, newest: cluster.StorageLocal}
		c.copies = map[cluster.Storage]bool{c.newest: true}
		w.tasks, w.disks = c.run, cluster.StorageCeph
		w.restart()
		require.NoError(t, errors.Join(w.createSharers("a", 1, "v1+"), w.createSharers("b", 1, "v1+")))
		w.untilState(cluster.Active, 2)
		w.fake.with(func() { c.node, w.fake.drop = c.data().Node, c.checkStart })
		story(c)
	})
}

func (c *converter) data() cluster.Volume {
	v, _ := state.PeekVolume(c.db.Latest(), c.tenant.ID, "v1")
	return v
}

func (c *converter) checkStart(_ int, frame ssntp.Frame, toController bool) bool {
	if !toController && frame.Operand == ssntp.Start {
		for _, v := range decoded[payload.Start](frame).Volumes {
			if c.newest = v.Storage; !c.copies[v.Storage] {
				c.t.Errorf("an instance starts in storage %s, and the copies are %v", v.Storage, c.copies)
			}
		}
	}
	return false
}

// run is a task.Runner, each of whose steps takes two seconds, and takes effect after one.
func (c *converter) run(ctx context.Context, node string, request task.Request, _ task.Report) (result task.Result, err error) {
	step, broken := *request.Move, task.Interrupted(errors.New("the stream broke"))
	if wait.Sleep(ctx, time.Second) != nil {
		return result, broken
	}
	c.fake.with(func() {
		switch {
		case node != c.node:
		case !c.fake.nodes[node].connected:
			err = broken
		case step.Step == c.refuse:
			c.refuse, err = "", cluster.ErrNoCapacity
		default:
			if result, err = c.apply(step); step.Step == c.mute {
				c.mute, err = "", broken
			}
		}
	})
	cancelled := wait.Sleep(ctx, time.Second) != nil
	c.fake.with(func() {
		if cancelled || !c.fake.nodes[node].connected {
			err = broken
		}
	})
	return result, err
}

func (c *converter) apply(step task.Move) (result task.Result, err error) {
	if step.Step == task.MoveList {
		for _, a := range c.attempts {
			result.Attempts = append(result.Attempts, *a)
		}
		return result, nil
	}
	a := c.attempts[step.Attempt]
	switch c.step = step.Step; {
	case step.Step == task.MoveBegin:
		c.attempts[step.Attempt] = &task.Attempt{ID: step.Attempt, From: c.node, To: c.node, Storage: step.Storage, Volumes: []string{step.MoveSet.Volumes[0].Volume}}
	case a == nil:
	case step.Step == task.MoveInstall && !a.Installed:
		a.Installed, a.Tokens, c.copies[a.Storage] = true, step.Tokens, true
	case step.Step == task.MoveDrop && !a.Dropped:
		a.Dropped = true
		delete(c.copies, otherStorage[a.Storage])
	case step.Step == task.MoveRelease && a.Installed:
		c.t.Error("an installed conversion was released")
	case step.Step == task.MoveRelease, step.Step == task.MoveForget:
		delete(c.attempts, a.ID)
	}
	return result, nil
}

func (c *converter) convert(to cluster.Storage) cluster.Move {
	c.t.Helper()
	c.fake.with(func() { c.step = "" })
	m, err := c.c.ConvertVolume(c.ctx, c.tenant.ID, "v1", to, 0)
	require.NoError(c.t, err)
	return m
}

// after waits until the node has carried a step out, but not yet answered.
func (c *converter) after(step task.MoveStep) {
	c.t.Helper()
	for reached, deadline := false, time.Now().Add(time.Minute); !reached; time.Sleep(100 * time.Millisecond) {
		if c.fake.with(func() { reached = c.step == step }); time.Now().After(deadline) {
			c.t.Fatal("the node never got the step ", step)
		}
	}
}

// isIn checks that the store and the instances settle on the only copy.
func (c *converter) isIn(want cluster.Storage) {
	c.t.Helper()
	time.Sleep(time.Minute)
	v := c.data()
	if m, moving := state.MoveOf(c.db.Latest(), v.ID); moving || v.Shared() != (want == cluster.StorageCeph) || v.Shared() != (v.Node == "") || v.Arriving != "" {
		c.t.Fatalf("want %s; the volume is %+v, and its move %+v", want, v, m)
	}
	for _, i := range c.instances() {
		if i.State != cluster.Active && i.Desired == cluster.WantActive || i.Departing || i.Arriving != "" {
			c.t.Errorf("an instance is %+v", i)
		}
	}
	c.fake.with(func() {
		if c.newest != want || !c.copies[want] || len(c.copies) != 1 {
			c.t.Errorf("want %s; the instances use %s, and the copies are %v", want, c.newest, c.copies)
		}
		for _, a := range c.attempts {
			if !a.Dropped || a.Tokens[v.ID] != v.Converted {
				c.t.Errorf("the node still has %+v", a)
			}
		}
	})
}

func TestConversionSurvivesAFaultAtEachStep(t *testing.T) {
	for _, fault := range []string{"refusal", "lost answer", "new leader", "cancellation", "absence"} {
		t.Run(fault, func(t *testing.T) {
			inConverter(t, func(c *converter) {
				present := cluster.StorageLocal
				for n, step := range []task.MoveStep{task.MoveBegin, task.MoveCopy, task.MoveFinish, task.MoveInstall, task.MoveDrop} {
					c.t.Log(step)
					m, succeeds := c.convert(otherStorage[present]), n >= 3
					switch fault {
					case "refusal":
						c.fake.with(func() { c.refuse = step })
					case "lost answer":
						c.fake.with(func() { c.mute, succeeds = step, true })
					case "new leader":
						c.after(step)
						c.restart()
						succeeds = true
					case "cancellation":
						c.after(step)
						if _, err := c.c.CancelConversion(c.ctx, c.tenant.ID, "v1"); (err != nil) != succeeds {
							c.t.Errorf("cancelling: %v", err)
						}
					case "absence":
						c.after(step)
						c.fake.disconnect(c.node)
						time.Sleep(3 * time.Minute)
						c.fake.reconnect(c.node)
					}
					if succeeds {
						present = m.Storage
					}
					c.isIn(present)
				}
			})
		})
	}
}

func TestConversionLeavesAStoppedSharerStopped(t *testing.T) {
	inConverter(t, func(c *converter) {
		c.convert(cluster.StorageCeph)
		c.after(task.MoveCopy)
		c.stopAndWait("b")
		c.isIn(cluster.StorageCeph)
		if b := c.instance("b"); b.State != cluster.Stopped || b.Generation != 1 {
			c.t.Errorf("it is %s in generation %d", b.State, b.Generation)
		}
	})
}

func TestConversionFromCephIsUndoneIfItsNodeIsLost(t *testing.T) {
	inConverter(t, func(c *converter) {
		c.reach(c.convert(cluster.StorageCeph), cluster.MoveDone)
		m := c.convert(cluster.StorageLocal)
		c.after(task.MoveInstall)
		c.fake.disconnect(c.node)
		c.untilNode(c.node, cluster.NodeMissing)
		node := c.fake.nodes[c.node]
		c.fake.with(func() {
			node.kept, node.tokens = []string{m.Subject}, map[string]uint64{m.Subject: c.data().Token}
			clear(node.volumes) // no instance uses the local copy
		})
		require.NoError(c.t, move.RollBackLost(c.ctx, c.db, c.node))
		time.Sleep(time.Minute)
		c.fake.reconnect(c.node)
		time.Sleep(time.Minute)
		c.fake.with(func() {
			if len(node.kept) == 0 { // it was a stray
				delete(c.copies, cluster.StorageLocal)
			}
		})
		c.isIn(cluster.StorageCeph)
	})
}

func TestRestoredStoreFollowsConversions(t *testing.T) {
	route := []cluster.Storage{cluster.StorageCeph, cluster.StorageLocal, cluster.StorageCeph}
	for _, span := range [][2]int{{0, 1}, {1, 2}, {0, 2}, {1, 3}} {
		t.Run(fmt.Sprint(span), func(t *testing.T) {
			inConverter(t, func(c *converter) {
				follow := func(route []cluster.Storage) {
					for _, to := range route {
						c.convert(to)
						c.isIn(to)
					}
				}
				follow(route[:span[0]])
				backup := c.backUp()
				follow(route[span[0]:span[1]])
				before := c.data()
				c.restore(backup)
				if c.isIn(before.Storage); c.data().Token != before.Token {
					c.t.Errorf("the token is %d, want %d", c.data().Token, before.Token)
				}
			})
		})
	}
}
