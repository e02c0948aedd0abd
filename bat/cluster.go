package bat

import (
	"context"
	"errors"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Config says how a cluster is tested.
type Config struct {
	Access
	Ciao     string // path of the ciao program; may be empty
	Singlevm string // path of the singlevm program; may be empty
	Image    string // a container image with busybox's commands, in place of our own
	Outside  string // host:port outside the cluster that instances must reach; may be empty
	Backups  string // a directory that all nodes and this machine mount; may be empty

	Disruptive bool // allows tests that affect other users on any cluster
}

// Cluster is the cluster under test.
type Cluster struct {
	Config
	Operator *client.Client // acts for all tenants
	Run      string         // prefix of the name of everything that this run creates

	workloads     []api.Workload // at the start of the run
	nodes         []api.Node     // at the start of the run
	busybox, tiny source
	made          atomic.Int64 // numbers the names of this run
	tenants       sync.Map     // ids of the tenants that this run created
}

// Time limits of single steps. Each is several times what the step takes on an idle machine, so
// that results do not depend on load.
const (
	AnswerTime = 15 * time.Second // one API call
	LaunchTime = 60 * time.Second // from request to active, including the tenant's first network
	EndTime    = 4 * time.Minute  // for an emulated guest to boot and shut down on a busy node
	StopTime   = 30 * time.Second // our workloads exit at once or are killed after two seconds
	GoneTime   = 60 * time.Second // to delete twenty instances
	SettleTime = 30 * time.Second // for counts and names to follow; nodes report every six seconds
)

// Prefix starts the names of all tenants, images and public workloads that tests create.
const Prefix = "bat-"

// Connect checks that the cluster answers, and that the certificate is an operator's.
func Connect(ctx context.Context, config Config) (*Cluster, error) {
	operator, err := client.New(config.As(config.Admin()))
	if err != nil {
		return nil, err
	}
	c := &Cluster{Config: config, Operator: operator, Run: Prefix + randomWord(6)}
	ctx, cancel := context.WithTimeout(ctx, c.Scale(AnswerTime))
	defer cancel()
	if c.nodes, err = operator.Nodes(ctx, ""); err == nil {
		c.workloads, err = operator.Workloads(ctx)
	}
	if err != nil {
		operator.Close()
		return nil, err
	}
	c.chooseImages(ctx)
	return c, nil
}

// Close closes idle connections.
func (c *Cluster) Close() { c.Operator.Close() }

// Scale stretches a time limit for a slow machine.
func (c *Cluster) Scale(d time.Duration) time.Duration { return scaled(d, c.TimeScale) }

// Health returns a health check whose timeout follows the time scale.
func (c *Cluster) Health(check cluster.Health) *cluster.Health {
	if c.TimeScale > 1 { // an older cluster has no such field
		check.Timeout = cluster.Duration(c.Scale(time.Duration(cluster.DefaultHealthTimeout)))
	}
	return &check
}

const letters = "bcdfghjkmnpqrstvwxz23456789"

// generated matches the results of [T.Name], in our runs and in those of `singlevm verify`.
var generated = regexp.MustCompile(`^` + Prefix + `([` + letters + `]{6}|verify)-[a-z]+-[0-9]+$`)

// Generated reports whether a test made up a name. A user's "bat-cave" is not such a name.
func Generated(name string) bool { return generated.MatchString(name) }

func swept(name, prefix string) bool { return Generated(name) && strings.HasPrefix(name, prefix) }

func randomWord(n int) string {
	word := make([]byte, n)
	for i := range word {
		word[i] = letters[rand.IntN(len(letters))]
	}
	return string(word)
}

// Sweep deletes the tenants, public workloads, operator's images and backups that tests created
// under a prefix, and returns the number of tenants.
func (c *Cluster) Sweep(ctx context.Context, prefix string) (int, error) {
	tenants, err := c.Operator.Tenants(ctx)
	if err != nil {
		return 0, err
	}
	tenants = slices.DeleteFunc(tenants, func(t api.Tenant) bool { return !swept(t.Name, prefix) })
	var problems []error
	for _, tenant := range tenants {
		problems = append(problems, c.remove(ctx, tenant.ID))
	}
	workloads, err := c.Operator.Workloads(ctx)
	problems = append(problems, err)
	for _, workload := range workloads {
		if workload.Visibility == cluster.Public && swept(workload.Name, prefix) {
			problems = append(problems, c.Operator.DeleteWorkload(ctx, workload.ID))
		}
	}
	problems = append(problems, c.removeImages(ctx, prefix), c.removeBackups(prefix))
	return len(tenants), errors.Join(problems...)
}

// remove deletes a tenant with everything that it owns, and waits until it is gone.
func (c *Cluster) remove(ctx context.Context, tenant string) error {
	acting := c.Operator.ForTenant(tenant)
	if err := removeServices(ctx, acting); err != nil {
		return err
	}
	instances, err := acting.Instances(ctx, client.InstanceFilter{})
	if errors.Is(err, cluster.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	jobs, _ := acting.Jobs(ctx) // an older cluster has none
	for _, job := range jobs {
		if err := acting.DeleteJob(ctx, job.ID); err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return err
		}
	}
	if _, err := acting.Purging().DeleteInstances(ctx, client.InstanceFilter{}); err != nil {
		return err
	}
	if _, err := acting.Wait(ctx, instances, client.Deleted, nil); err != nil {
		return err
	}
	if err := errors.Join(acting.DeleteVolumes(ctx), acting.DeleteSnapshots(ctx), releaseExternalIPs(ctx, acting)); err != nil {
		return err
	}
	if err := c.Operator.DeleteTenant(ctx, tenant); err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return err
	}
	return nil
}

// removeServices deletes a tenant's services, which would replace deleted instances, and waits
// until they are gone.
func removeServices(ctx context.Context, acting *client.Client) error {
	services, _ := acting.Services(ctx) // an older cluster has none
	var goals []client.ServiceGoal
	for _, s := range services {
		if err := acting.Purging().DeleteService(ctx, s.ID); err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return err
		}
		goals = append(goals, client.ServiceGoal{Name: s.Name, Gone: true})
	}
	_, err := acting.WaitServices(ctx, goals, nil)
	return err
}

// releaseExternalIPs returns the external IPs of a tenant without instances to their pools.
func releaseExternalIPs(ctx context.Context, acting *client.Client) error {
	held, err := acting.ExternalIPs(ctx)
	for _, e := range held {
		if err == nil {
			_, err = acting.AwaitExternalIP(ctx, e.Address.String(), cluster.ExternalReserved)
		}
		if err == nil {
			err = acting.DeleteExternalIP(ctx, e.Address.String())
		}
	}
	return err
}
