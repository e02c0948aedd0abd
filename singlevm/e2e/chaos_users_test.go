package e2e

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/test/chaostest"
	"github.com/ciaocloud/ciao/singlevm"
)

const (
	requestLimit = 5 * time.Second
	userPause    = 800 * time.Millisecond
	maxWishes    = 7
)

// chaosUser makes requests for a tenant, and remembers what it was promised. It has its own
// instances, told by the stem of their names.
type chaosUser struct {
	*chaos
	tenant, tenantID, stem string
	workloads              *deck[string]
	client                 *client.Client
	random                 *rand.Rand
	intentions             *deck[string]
	wishes                 *chaostest.Wishes
	// instances that are left alone: deleted, or with a request without an answer, which may be
	// done later yet
	alone    map[string]bool
	count    int
	requests map[string]int // by kind and outcome
}

// userRequests are what a user may ask for.
var userRequests = []string{"create", "delete", "stop", "start"}

// chaosWorkloads are of the kinds that begin at once also where virtual machines are emulated. What
// has a volume stays on its node.
var chaosWorkloads = []api.CreateWorkload{
	{Kind: cluster.KindContainer, Image: singlevm.BusyboxImage, Pull: cluster.PullNever},
	{Kind: cluster.KindProcess},
	{Kind: cluster.KindContainer, Image: singlevm.BusyboxImage, Pull: cluster.PullNever, Volumes: []api.VolumeSpec{{SizeMiB: 1, Target: "/data", Ephemeral: true}}},
}

// newChaosUser makes its workloads, and gives its tenant a quota that it meets.
func newChaosUser(c *chaos, tenant string, number int, seed uint64) *chaosUser {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), callLimit)
	defer cancel()
	random := rand.New(rand.NewPCG(seed, uint64(10+number)))
	u := &chaosUser{
		chaos: c, tenant: tenant, stem: fmt.Sprintf("u%d", number), client: c.user(singlevm.OperatorName).ForTenant(tenant), random: random,
		intentions: newDeck(random, append(slices.Clone(userRequests), "create", "create")...),
		wishes:     chaostest.NewWishes(), alone: make(map[string]bool), requests: make(map[string]int),
	}
	known, err := c.operator.Tenant(ctx, tenant)
	c.check("the tenant", err)
	u.tenantID = known.ID
	var names []string
	for i, w := range chaosWorkloads {
		w.Name = fmt.Sprintf("chaos-%s-%d", u.stem, i)
		w.Command = []string{"sh", "-c", "trap exit TERM; while :; do sleep 3600 & wait; done"}
		w.StopGrace, w.Requirements = "2s", api.Requirements{VCPUs: 0.05, MemoryMiB: 16}
		_, err = u.client.CreateWorkload(ctx, w)
		c.check("a workload", err)
		names = append(names, w.Name)
	}
	u.workloads = newDeck(random, names...)
	_, err = c.operator.UpdateQuota(ctx, tenant, api.UpdateQuota{Limits: map[string]string{"instances": "10"}})
	c.check("a quota", err)
	return u
}

func (u *chaosUser) owns(i cluster.Instance) bool {
	return i.Tenant == u.tenantID && strings.HasPrefix(i.Name, u.stem+"-")
}

// work makes requests until ctx ends; the one under way then is waited for.
func (u *chaosUser) work(ctx context.Context) {
	for ctx.Err() == nil {
		u.act()
		pause(u.random, userPause)
	}
}

// act makes one request. Who has much deletes instead of creating more.
func (u *chaosUser) act() {
	switch what := u.intentions.deal(); {
	case what == "create" && len(u.own()) < maxWishes:
		u.create()
	case what == "stop":
		u.change(what, cluster.WantStopped, (*client.Client).StopInstance)
	case what == "start":
		u.change(what, cluster.WantActive, (*client.Client).StartInstance)
	default:
		u.change("delete", cluster.WantDeleted, (*client.Client).DeleteInstance)
	}
}

func (u *chaosUser) create() {
	u.count++
	stem, count, workload := fmt.Sprintf("%s-%d", u.stem, u.count), 1+u.random.IntN(3), u.workloads.deal()
	var created []api.Instance
	switch u.ask(u.requests, "create", func(ctx context.Context) (err error) {
		created, err = u.client.CreateInstances(ctx, api.CreateInstances{Workload: workload, Count: count, Name: stem})
		return err
	}) {
	case chaostest.Done:
		for _, i := range created {
			u.wishes.Created(u.tenantID, i.ID)
		}
	case chaostest.Unknown:
		u.wishes.Doubt(u.tenantID, stem, count)
	}
}

// own are the instances that the user has and may change.
func (u *chaosUser) own() []string {
	return slices.DeleteFunc(u.wishes.Instances(), func(id string) bool { return u.alone[id] })
}

// change wants something of an instance.
func (u *chaosUser) change(what string, wanted cluster.Desired, request func(*client.Client, context.Context, string) (api.Instance, error)) {
	ids := u.own()
	if len(ids) == 0 {
		return
	}
	id := ids[u.random.IntN(len(ids))]
	outcome := u.ask(u.requests, what, func(ctx context.Context) error { _, err := request(u.client, ctx, id); return err })
	u.wishes.Changed(id, wanted, outcome)
	u.alone[id] = outcome == chaostest.Unknown || outcome == chaostest.Done && wanted == cluster.WantDeleted
}

// certain ends all doubts.
func (u *chaosUser) certain() { clear(u.alone) }

// ask makes a request and says what became of it. Only those refusals are expected that the state
// of things explains. It is not cut short by the end of the work: then nobody would know whether it
// was done.
func (c *chaos) ask(counts map[string]int, what string, request func(context.Context) error) chaostest.Outcome {
	ctx, cancel := context.WithTimeout(c.Context(), requestLimit)
	defer cancel()
	outcome, class := chaostest.OutcomeOf(request(ctx))
	switch outcome {
	case chaostest.Done:
		counts[what]++
	case chaostest.Wrong:
		c.Errorf("%s: %v", what, class)
	default:
		counts[what+" ("+class.Error()+")"]++
	}
	return outcome
}

// counts are those of all requests.
func (c *chaos) counts() map[string]int {
	sum := maps.Clone(c.keeper.requests)
	for _, u := range c.users {
		for what, n := range u.requests {
			sum[what] += n
		}
	}
	return sum
}

// chaosKeeper is the operator: it empties nodes and restores them, and saves the store.
type chaosKeeper struct {
	*chaos
	random     *rand.Rand
	intentions *deck[string]
	directory  string // of backups
	backups    int
	requests   map[string]int
}

// keeperRequests are what the operator may ask for.
var keeperRequests = []string{"evacuate", "restore", "backup"}

func newChaosKeeper(c *chaos, seed uint64) *chaosKeeper {
	random := rand.New(rand.NewPCG(seed, 2))
	return &chaosKeeper{
		chaos: c, random: random, intentions: newDeck(random, append(slices.Clone(keeperRequests), "backup")...),
		directory: c.TempDir(), requests: make(map[string]int),
	}
}

func (k *chaosKeeper) work(ctx context.Context) {
	for ctx.Err() == nil {
		switch what := k.intentions.deal(); what {
		case "evacuate":
			k.ask(k.requests, what, func(ctx context.Context) error {
				// there is always one to go to
				_, err := k.operator.EvacuateNode(ctx, k.id(1+k.random.IntN(chaosNodes-1)), false)
				return err
			})
		case "restore":
			k.ask(k.requests, what, func(ctx context.Context) error {
				_, err := k.operator.RestoreNode(ctx, k.id(1+k.random.IntN(chaosNodes)))
				return err
			})
		default:
			k.backup()
		}
		pause(k.random, 2*userPause)
	}
}

// id is that of a node by its number.
func (c *chaos) id(number int) string {
	for id, n := range c.nodes {
		if n.Number == number {
			return id
		}
	}
	panic(fmt.Sprintf("there is no node %d", number))
}

// restoreNodes has all nodes take instances.
func (c *chaos) restoreNodes() {
	c.Helper()
	for id, n := range c.nodes {
		c.insist(fmt.Sprintf("restore node %d", n.Number), func(ctx context.Context) error { _, err := c.operator.RestoreNode(ctx, id); return err })
	}
}

// backup saves the store with the ciao command: into a whole file whose books agree, or into none.
func (k *chaosKeeper) backup() {
	k.backups++
	file := filepath.Join(k.directory, fmt.Sprintf("%d.backup", k.backups))
	if err := k.ciao("store", "backup", file); err != nil {
		k.requests["backup (failed)"]++
		if _, there := os.Lstat(file); !errors.Is(there, fs.ErrNotExist) {
			k.Errorf("a backup failed (%v) and left %s", err, file)
		}
		return
	}
	k.requests["backup"]++
	if err := k.ciao("store", "check", file); err != nil {
		k.Errorf("check a backup: %v", err)
	}
	if err := checkBooks(file); err != nil {
		k.Errorf("the books in a backup: %v", err)
	}
	if err := os.Remove(file); err != nil {
		k.Error(err)
	}
}

func (k *chaosKeeper) ciao(args ...string) error {
	ctx, cancel := context.WithTimeout(k.Context(), callLimit)
	defer cancel()
	as := paths.Client(singlevm.OperatorName)
	out, err := exec.CommandContext(ctx, k.program("ciao"), append(args, "--controller", as.Controller, "--cert", as.Certificate, "--ca-cert", as.CA)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func checkBooks(name string) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	r, err := backup.NewReader(file)
	if err != nil {
		return err
	}
	l, err := chaostest.ReadLedger(r.Rows())
	if err != nil {
		return err
	}
	return l.Check()
}
