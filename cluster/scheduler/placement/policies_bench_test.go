package placement_test

import (
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
	"github.com/ciaocloud/ciao/internal/require"
)

// BenchmarkPoliciesQuality measures how well each policy uses 300 nodes. It holds the cluster at
// each whole percentage of use in turn, and averages three seeds. Its results do not depend on the
// machine.
func BenchmarkPoliciesQuality(b *testing.B) {
	const nodes, seeds, settling, measured = 300, 3, 4000, 8000
	trace := readTrace(b)
	for _, name := range cluster.PlacementPolicies() {
		b.Run(string(name), func(b *testing.B) {
			for b.Loop() {
				var loads [seeds]*load
				for seed := range loads {
					loads[seed] = newLoad(trace, name, nodes, uint64(seed))
				}
				hold := func(percent int) (refused, evenness float64) {
					for _, l := range loads {
						l.run(percent, settling)
						refused += 100 * float64(l.run(percent, measured)) / measured / seeds
						evenness += l.evenness() / seeds
					}
					return refused, evenness
				}
				_, evenness := hold(50)
				b.ReportMetric(evenness, "jain-at-50%")
				usable := 0
				for percent, good := 70, true; percent <= 100; percent++ {
					if !good && percent != 95 {
						continue
					}
					refused, _ := hold(percent)
					if good = good && refused < 1; good {
						usable = percent
					}
					if percent == 95 {
						b.ReportMetric(refused, "%refused-at-95%")
					}
				}
				b.ReportMetric(float64(usable), "%use-before-1%-refused")
			}
		})
	}
}

// BenchmarkPoliciesSpeed decides on 1,000 nodes. The time includes refusals, and the reports that
// an instance has started and has gone.
func BenchmarkPoliciesSpeed(b *testing.B) {
	trace := readTrace(b)
	for _, name := range cluster.PlacementPolicies() {
		for _, percent := range []int{50, 80, 95} {
			b.Run(fmt.Sprintf("%s/use=%d", name, percent), func(b *testing.B) {
				l := newLoad(trace, name, 1000, 0)
				l.run(percent, 20_000)
				before := processorTime(b)
				for b.Loop() {
					l.run(percent, 1)
				}
				b.ReportMetric(float64(b.N)/(processorTime(b)-before).Seconds(), "decisions/cpu-s")
			})
		}
	}
}

// trace has the sizes of requests and of nodes, each as often as it occurs.
type trace map[string][]cluster.Resources

func readTrace(b *testing.B) trace {
	file, err := os.Open("testdata/shapes.csv")
	require.NoError(b, err)
	defer file.Close()
	reader := csv.NewReader(file)
	reader.Comment = '#'
	rows, err := reader.ReadAll()
	require.NoError(b, err)
	number := func(text string) int64 {
		n, err := strconv.ParseInt(text, 10, 64)
		require.NoError(b, err)
		return n
	}
	sizes := trace{}
	for _, row := range rows {
		for range number(row[3]) {
			sizes[row[0]] = append(sizes[row[0]], cluster.Resources{CPU: cluster.CPU(number(row[1])), MemoryMiB: number(row[2])})
		}
	}
	return sizes
}

// load is a cluster without overcommit under random requests of 40 tenants. Use is the promised
// share of all vCPUs, which are the scarcer resource in the trace.
type load struct {
	cluster  *placement.Cluster
	random   *rand.Rand
	requests []cluster.Resources
	tenants  []string
	now      time.Time
	count    int
	running  []running
	capacity map[string]cluster.CPU // by node
	total    cluster.CPU
	used     cluster.CPU
}

type running struct {
	instance, node string
	cpu            cluster.CPU
}

func newLoad(sizes trace, policy cluster.PlacementPolicy, nodes int, seed uint64) *load {
	l := &load{
		cluster: placement.New(placement.Config{
			Overcommit:  cluster.Overcommit{CPU: 1, Memory: 1, Disk: 1},
			Policy:      placement.Named(policy),
			Reservation: 90 * time.Second,
			SampleLife:  1000 * time.Hour,
		}),
		random:   rand.New(rand.NewPCG(seed, 26)),
		requests: sizes["request"],
		now:      epoch,
		capacity: map[string]cluster.CPU{},
	}
	for i := range 40 {
		l.tenants = append(l.tenants, fmt.Sprint("t", i))
	}
	for i := range nodes {
		id := fmt.Sprint("n", i)
		s := status(id)
		s.Capacity = pick(l.random, sizes["node"])
		join(l.cluster, id, s)
		l.cluster.Sample(id, measuring(0, 0), l.now) // promises decide
		l.capacity[id] = s.Capacity.CPU
		l.total += s.Capacity.CPU
	}
	return l
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

// run makes requests and counts those that are refused. Before each, it stops random instances
// until use is at most percent.
func (l *load) run(percent, requests int) (refused int) {
	for range requests {
		for l.used*100 > l.total*cluster.CPU(percent) {
			i, last := l.random.IntN(len(l.running)), len(l.running)-1
			stopped := l.running[i]
			l.running[i], l.running = l.running[last], l.running[:last]
			l.used -= stopped.cpu
			l.cluster.Report(stopped.node, payload.InstanceReport{Instance: stopped.instance, Generation: 1, State: cluster.Gone})
		}
		l.count++
		l.now = l.now.Add(10 * time.Millisecond)
		r := want(strconv.Itoa(l.count), 1, 0)
		r.Tenant, r.Resources = pick(l.random, l.tenants), pick(l.random, l.requests)
		decision, failure := l.cluster.Place(r, l.now)
		if failure != nil {
			refused++
			continue
		}
		l.cluster.Report(decision.Node, payload.InstanceReport{Instance: r.Instance, Generation: 1, State: cluster.Active, Resources: r.Resources})
		l.running = append(l.running, running{r.Instance, decision.Node, r.Resources.CPU})
		l.used += r.Resources.CPU
	}
	return refused
}

// evenness is Jain's fairness index of the nodes' use: 1 if all are equally full.
func (l *load) evenness() float64 {
	shares := map[string]float64{}
	for _, r := range l.running {
		shares[r.node] += float64(r.cpu) / float64(l.capacity[r.node])
	}
	var sum, squares float64
	for _, share := range shares {
		sum, squares = sum+share, squares+share*share
	}
	return sum * sum / (float64(len(l.capacity)) * squares)
}
