package recoverytest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/notify/send"
	"github.com/ciaocloud/ciao/cluster/controller/status/survey"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// inbox receives the messages of all channels.
type inbox struct {
	mu       sync.Mutex
	messages map[string][]cluster.Notification // by the channel's name
}

func (i *inbox) Send(_ context.Context, to send.Target, n cluster.Notification) send.Result {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.messages[to.Name] = append(i.messages[to.Name], n)
	return send.Result{Delivered: true}
}

// withChannels runs a test in a world whose operator and tenant each have a channel. Its first node
// gets all instances, and with hasGateway also their CNCI.
func withChannels(t *testing.T, hasGateway bool, test func(*testing.T, *world)) {
	f := newFront(t)
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		o := newOracle(db)
		w := &world{front: f, t: t, oracle: o, fleet: newFleet(t.Context(), o)}
		nodes := w.fleet.nodes
		nodes[0], nodes[1] = nodes[1], nodes[0]
		if hasGateway {
			nodes[0].status.Roles = []cluster.NodeRole{cluster.Compute, cluster.Network}
		}
		f.Store, f.tasks = db, w.fleet.runTask
		f.controller.Attach(w.fleet)
		w.lead()
		defer func() { w.resign() }()
		w.prepare()
		for name, c := range map[string]*client.Client{"operator": w.operator, "tenant": w.user} {
			settings := api.ChannelSettings{Address: new("https://example.com/hook")}
			require.NoError(t, second(c.CreateChannel(t.Context(), api.CreateChannel{Name: name, Type: cluster.ChannelWebhook, ChannelSettings: settings})))
		}
		test(t, w)
	})
}

// deploy runs `compose up` for services, of which every tenth has a volume and every second has a
// health check.
func (w *world) deploy(services, version int) {
	var text, volumes strings.Builder
	for k := range services {
		fmt.Fprintf(&text, "  s%d: {image: 'app:%d', restart: always", k, version)
		if k%2 == 1 {
			text.WriteString(", healthcheck: {test: [CMD, check]}, deploy: {update_config: {order: start-first}}")
		}
		if k%10 == 0 {
			fmt.Fprintf(&text, ", volumes: ['v%d:/data']", k)
			fmt.Fprintf(&volumes, "v%d: , ", k)
		}
		text.WriteString("}\n")
	}
	files, err := w.load("name: shop\nvolumes: {" + volumes.String() + "}\nservices:\n" + text.String())
	require.NoError(w.t, err)
	p, err := project.Find(w.t.Context(), w.user, files.Identity, nil)
	require.NoError(w.t, err)
	require.NoError(w.t, second(p.Up(w.t.Context(), files, project.UpOptions{})))
}

// expect waits, and then checks how many messages each channel has got in all.
func (w *world) expect(wait time.Duration, count int, when string) {
	w.t.Helper()
	time.Sleep(wait)
	synctest.Wait()
	for _, channel := range []string{"operator", "tenant"} {
		if got := w.inbox.messages[channel]; len(got) != count {
			for _, n := range got {
				w.t.Logf("%s: appeared %v, improved %v, resolved %v", n.Time, n.Appeared, n.Improved, n.Resolved)
			}
			w.t.Fatalf("%s, the %s has %d messages, not %d", when, channel, len(got), count)
		}
	}
}

// probe lets each agent that is alive report its probes.
func (f *fleet) probe() {
	defer f.oracle.lock()()
	for id, wanted := range f.configured {
		if !f.isOnDeadNode(id) {
			f.tell(id, ssntp.ConcentratorState, f.probed(agentReport(id, wanted)))
		}
	}
}

func TestDeadNodeCausesOneMessageAndItsReturnAnother(t *testing.T) {
	for name, hasGateway := range map[string]bool{"with the gateway": true, "without it": false} {
		t.Run(name, func(t *testing.T) { withChannels(t, hasGateway, loseNode) })
	}
}

func loseNode(t *testing.T, w *world) {
	w.deploy(50, 1)
	w.expect(time.Minute, 0, "after the deployment")
	n := w.fleet.nodes[0]
	if len(n.instances) < 50 {
		t.Fatalf("the node has %d instances", len(n.instances))
	}
	w.fleet.failsProbes, w.fleet.startTime = true, 2*time.Second
	w.fleet.kill(n) // a real scheduler takes up to 10 s to notice
	time.Sleep(5 * time.Second)
	w.fleet.probe()
	w.expect(45*time.Second, 1, "a minute after its death")
	for channel, messages := range w.inbox.messages {
		first := messages[0]
		t.Logf("the %s is told after %s of %d entries", channel, 50*time.Second-time.Since(first.Time), len(first.Appeared))
		if (first.Appeared[0].Kind == "node") != (channel == "operator") {
			t.Errorf("the message to the %s begins with %+v", channel, first.Appeared[0])
		}
	}
	w.resign()
	w.lead()
	w.expect(10*time.Minute, 1, "while it is dead")
	if status, err := w.user.Status(t.Context(), 100); err != nil || status.Errors != 5 {
		t.Fatalf("only the services with volumes should still be down: %+v, %v", status, err)
	}
	w.fleet.revive(n)
	w.fleet.probe()
	w.expect(10*time.Minute, 2, "after its return")
	for channel, messages := range w.inbox.messages {
		if last := messages[1]; len(last.Resolved) != len(messages[0].Appeared) || last.Errors+last.Warnings > 0 {
			t.Errorf("the last message to the %s is %+v", channel, last)
		}
	}
}

// Starts take time, and the extra instances of each update fill the quota for a while.
func TestHealthyDeploymentsCauseNoMessage(t *testing.T) {
	withChannels(t, false, func(t *testing.T, w *world) {
		w.fleet.startTime = 4 * time.Second
		looptest.Write(t, w, func(tx store.Tx) error {
			tenant, _ := state.Tenants.Get(tx, w.tenant)
			tenant.Quota.Instances = 6
			return state.Tenants.Put(tx, tenant)
		})
		deployments, unclean, end := 0, 0, time.Now().Add(30*time.Minute)
		var watching sync.WaitGroup
		watching.Go(func() {
			for ; time.Now().Before(end); time.Sleep(time.Second) {
				if len(survey.Survey{Store: w.Latest(), Now: time.Now()}.Report(w.tenant, survey.Machines{}).Entries) > 0 {
					unclean++
				}
			}
		})
		for ; time.Now().Before(end); time.Sleep(45 * time.Second) {
			deployments++
			w.deploy(4, deployments)
		}
		watching.Wait()
		w.expect(5*time.Minute, 0, "after the deployments")
		if t.Logf("in %d deployments, the status had entries for %d s", deployments, unclean); unclean == 0 {
			t.Error("no entry has tested the damping")
		}
	})
}
