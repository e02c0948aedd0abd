package recoverytest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

const shopFile = `
name: shop
volumes: {data: }
services:
  db: {image: 'app:db', restart: always, volumes: ['data:/data'], healthcheck: {test: [CMD, check]}}
  web: {image: 'app:%d', restart: always, healthcheck: {test: [CMD, check]}, deploy: {replicas: 2, update_config: {order: start-first}}}
  worker: {image: 'worker:1', restart: always}
`

// year is a world with a CI job that deploys the shop every day, and a user who logs in.
type year struct {
	*world
	day     int
	key     api.APIKey
	login   *certs.Pair
	expires map[string]time.Time // of the credentials, by name
	told    map[string]time.Time // when the tenant's channel first named them
	read    map[string]int       // how many messages of each channel were checked
}

func TestYear(t *testing.T) {
	require.Slow(t)
	withChannels(t, false, func(t *testing.T, w *world) {
		y := &year{world: w, expires: map[string]time.Time{}, told: map[string]time.Time{}, read: map[string]int{}}
		w.fleet.startTime = 2 * time.Second
		y.newKey()
		y.newLogin()
		var sizes []map[string]int
		for y.day = 1; y.day <= 365; y.day++ {
			y.work()
			switch y.day % 60 {
			case 30:
				y.patch(func() {})
			case 0:
				y.rebootAll()
			}
			y.readMessages()
			if y.day == 305 || y.day == 365 {
				sizes = append(sizes, y.storeSize())
			}
			y.night()
		}
		if len(y.told) < 5 {
			t.Errorf("only these expiries were announced: %v", y.told)
		}
		for _, table := range slices.Sorted(maps.Keys(sizes[1])) {
			if before, after := sizes[0][table], sizes[1][table]; after > before+before/50+2048 {
				t.Errorf("in the last two months, table %s has grown from %d to %d bytes", table, before, after)
			}
		}
		t.Logf("bytes in the store: %v", sizes)
		y.patch(y.loseDatabase)
	})
}

func (y *year) newKey() {
	var err error
	y.logIn()
	y.key, err = y.user.CreateAPIKey(y.t.Context(), api.CreateAPIKey{Name: fmt.Sprint("ci-", y.day)})
	require.NoError(y.t, err)
	y.expires[y.key.Name] = y.key.Expires
}

func (y *year) newLogin() {
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(y.t, err)
	y.login, err = authority.Issue(certs.Subject{User: "ann", Tenants: []string{y.tenant}, Lifetime: 200 * day})
	require.NoError(y.t, err)
	y.expires["ann"] = y.login.Certificate.NotAfter
}

// work is a day's activity. The backup that was due in the night runs meanwhile.
func (y *year) work() {
	y.controller.NoteCertificate(y.t.Context(), y.login.Certificate)
	files, err := y.load(fmt.Sprintf(shopFile, y.day))
	require.NoError(y.t, err)
	p, err := project.Find(y.t.Context(), y.client.WithToken(y.key.Key), files.Identity, nil)
	require.NoError(y.t, err)
	require.NoError(y.t, second(p.Up(y.t.Context(), files, project.UpOptions{})))
	for range 36 {
		time.Sleep(10 * time.Second)
		y.fleet.exitByDesign("shop-worker-1")
	}
	time.Sleep(2 * time.Minute)
	synctest.Wait()
}

// night skips to the next day without a leader, whose idle timers would take most of the test's
// time.
func (y *year) night() {
	y.resign()
	time.Sleep(time.Until(time.Now().Truncate(day).Add(day + day/2)))
	y.fleet.expire()
	y.lead()
}

// readMessages checks the day's messages, and replaces a credential a week after its announcement.
func (y *year) readMessages() {
	for channel, messages := range y.inbox.messages {
		for _, m := range messages[y.read[channel]:] {
			for _, n := range m.Appeared {
				if n.Severity == cluster.Error || n.Kind != "api-key" && n.Kind != "certificate" && n.Cause != cluster.CauseOneNode {
					y.t.Fatalf("on day %d, the %s is told: %s %s: %s: %s", y.day, channel, n.Kind, n.Name, n.Severity, n.Summary)
				}
				if channel == "tenant" && n.Cause != cluster.CauseOneNode && y.told[n.Name].IsZero() {
					y.told[n.Name] = m.Time
				}
			}
		}
		y.read[channel] = len(messages)
	}
	for name, expires := range y.expires {
		switch told := y.told[name]; {
		case told.IsZero() && time.Until(expires) < 7*day:
			y.t.Fatalf("on day %d, the expiry of %s is less than a week away, and has not been announced", y.day, name)
		case told.IsZero(), time.Since(told) < 7*day:
		case name == "ann":
			y.told[fmt.Sprint(name, y.day)], y.told[name] = told, time.Time{}
			y.newLogin()
		default:
			delete(y.expires, name)
			y.newKey()
			require.NoError(y.t, y.user.DeleteAPIKey(y.t.Context(), name))
		}
	}
}

// patch follows the guide for several machines. meanwhile runs while the first one is off.
func (y *year) patch(meanwhile func()) {
	y.logIn()
	for k, n := range y.fleet.nodes {
		if !slices.Contains(n.status.Roles, cluster.Compute) {
			continue
		}
		require.NoError(y.t, second(y.operator.EvacuateNodeWithData(y.t.Context(), n.id, cluster.MoveOptions{})))
		time.Sleep(5 * time.Minute)
		y.fleet.shutDown(n)
		if time.Sleep(3 * time.Minute); k == 0 {
			meanwhile()
		}
		y.fleet.boot(n)
		time.Sleep(time.Minute)
		require.NoError(y.t, second(y.operator.RestoreNode(y.t.Context(), n.id)))
	}
	time.Sleep(5 * time.Minute)
	synctest.Wait()
}

// rebootAll reboots all machines with their instances, as on a single server. The launchers connect
// long after the controller has started.
func (y *year) rebootAll() {
	for _, n := range y.fleet.nodes {
		y.fleet.shutDown(n)
	}
	time.Sleep(time.Second)
	y.resign()
	time.Sleep(2 * time.Minute)
	y.lead()
	time.Sleep(10 * time.Second)
	for _, n := range y.fleet.nodes {
		y.fleet.boot(n)
	}
	time.Sleep(10 * time.Minute)
	synctest.Wait()
}

// loseDatabase is a real fault, which both channels must hear of within a minute.
func (y *year) loseDatabase() {
	y.readMessages()
	_, id := y.find("shop-data")
	n := y.fleet.node(id)
	y.fleet.kill(n)
	time.Sleep(50 * time.Second) // a real scheduler takes up to 10 s to notice
	synctest.Wait()
	for _, channel := range []string{"operator", "tenant"} {
		if !slices.ContainsFunc(y.inbox.messages[channel][y.read[channel]:], func(m cluster.Notification) bool {
			return slices.ContainsFunc(m.Appeared, func(n cluster.Notice) bool { return n.Severity == cluster.Error && (n.Name == "shop-db" || n.ID == id) })
		}) {
			y.t.Errorf("the %s is not told that the database is down", channel)
		}
	}
	y.fleet.revive(n)
}

// storeSize returns the bytes in each table.
func (y *year) storeSize() map[string]int {
	snapshot, err := y.Store.(*store.DB).Snapshot(y.t.Context())
	require.NoError(y.t, err)
	sizes := map[string]int{}
	for row, err := range snapshot.Rows {
		require.NoError(y.t, err)
		table, _, _ := strings.Cut(row.Path, "/")
		sizes[table] += len(row.Path) + len(row.Value)
	}
	delete(sizes, state.Users.Name()) // logIn adds to them
	return sizes
}

// shutDown stops a node as a clean shutdown of its machine does.
func (f *fleet) shutDown(n *node) {
	unlock := f.oracle.lock()
	last := n.inventory()
	last.Node.ShuttingDown = true
	f.tell(n.id, ssntp.Inventory, last)
	unlock()
	f.kill(n)
}

// boot starts a node's machine. Its instances take most of a minute to start again.
func (f *fleet) boot(n *node) {
	unlock := f.oracle.lock()
	n.status.Boot = uuid.NewString()
	for _, i := range n.instances {
		f.restart(n, i, 45*time.Second)
	}
	unlock()
	f.revive(n)
}

// exitByDesign ends an instance's run with exit code 0.
func (f *fleet) exitByDesign(name string) {
	defer f.oracle.lock()()
	for _, n := range f.nodes {
		for id, i := range n.instances {
			if row, _ := state.PeekInstance(f.oracle.store.Latest(), id); row.Name == name {
				f.restart(n, i, time.Second)
				f.tell(n.id, ssntp.InstanceState, n.report(id, 0))
			}
		}
	}
}

// restart is an automatic restart that is no sign of crashing.
func (f *fleet) restart(n *node, i *instance, takes time.Duration) {
	if i.state != cluster.Active {
		return
	}
	i.state, i.restarts = cluster.Starting, i.restarts+1
	time.AfterFunc(takes, func() {
		defer f.oracle.lock()()
		if n.instances[i.Instance] != i || i.state != cluster.Starting || n.dead {
			return
		}
		i.state = cluster.Active
		f.tell(n.id, ssntp.InstanceState, n.report(i.Instance, 0))
		if i.Kind == cluster.KindCNCI {
			f.tell(i.Instance, ssntp.ConcentratorState, agentReport(i.Instance, nil))
		}
	})
}
