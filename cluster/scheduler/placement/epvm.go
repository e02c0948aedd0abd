package placement

import (
	"math"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// EPVM takes the node with the lowest marginal cost among the next 16 feasible ones, as in the
// Enhanced PVM algorithm of Amir, Awerbuch and others. With n nodes, a resource of which the share
// s is in use costs n^s. The marginal cost is what the request adds to that, summed over vCPUs and
// memory. The share in use is the larger of what the node has promised and what it measures.
type EPVM struct{}

// Name implements Policy.
func (EPVM) Name() cluster.PlacementPolicy { return cluster.PlaceEPVM }

// Choose implements Policy.
func (EPVM) Choose(nodes *Nodes) int {
	logBase := math.Log(float64(max(2, nodes.cluster.known))) // with a base of 1, all costs are 0
	var cpuGrowth, memoryGrowth growth
	wanted := nodes.candidate.wanted
	cpuGrowth.exponent, memoryGrowth.exponent = logBase*float64(wanted.CPU), logBase*float64(wanted.MemoryMiB)
	return nodes.best(nodes.Last()+1, compared, func(s *scored) {
		c := &nodes.candidate
		taken := c.taken.Sub(c.own)
		cpu, memory := part(taken.CPU, c.limit.CPU), part(taken.MemoryMiB, c.limit.MemoryMiB)
		if s.unmeasured = !nodes.now.Before(c.sample.until); !s.unmeasured {
			// A sample lacks what was placed after it. Without that, a whole batch would go to the
			// node that happened to measure least.
			since := nonNegative(taken.Sub(c.sample.taken))
			cpu = max(cpu, c.sample.cpu+part(since.CPU, c.limit.CPU))
			memory = max(memory, c.sample.memory+part(since.MemoryMiB, c.limit.MemoryMiB))
		}
		// n^(before+added) - n^before = n^before * (n^added - 1)
		s.cost = c.cpuCost.exp(logBase*cpu)*cpuGrowth.on(int64(c.limit.CPU)) +
			c.memoryCost.exp(logBase*memory)*memoryGrowth.on(c.limit.MemoryMiB)
	})
}

// Explain implements Policy.
func (EPVM) Explain(nodes *Nodes) string { return nodes.among("cheapest") }

// growth computes n^added - 1 for one request, once for each size of node. Clusters have few sizes.
type growth struct {
	exponent float64 // log(n) times the wanted amount
	count    int
	limits   [compared]int64
	values   [compared]float64
}

func (g *growth) on(limit int64) float64 {
	if i := slices.Index(g.limits[:g.count], limit); i >= 0 {
		return g.values[i]
	}
	value := math.Exp(g.exponent*part(1, limit)) - 1
	g.limits[g.count], g.values[g.count] = limit, value
	g.count++
	return value
}

// power is math.Exp that remembers its last result. Few nodes change between two decisions.
type power struct{ exponent, value float64 }

func (p *power) exp(x float64) float64 {
	if x != p.exponent || p.value == 0 {
		*p = power{x, math.Exp(x)}
	}
	return p.value
}

// sample is a node's measured load.
type sample struct {
	until       time.Time         // when it stops counting; zero if there is no sample
	cpu, memory float64           // shares of the machine
	taken       cluster.Resources // what the node had promised at that time
}

// maxLoad caps the load average per processor, which keeps costs finite in a cluster of any size.
const maxLoad = 16

// Sample records a node's measured load. An incomplete or impossible sample counts as none.
func (c *Cluster) Sample(id string, measured cluster.NodeStatistics, now time.Time) {
	n, memory := c.node(id), measured.Memory
	n.sample = sample{}
	if measured.Load >= 0 && measured.CPUs > 0 && memory.TotalMiB > 0 && memory.AvailableMiB >= 0 && memory.AvailableMiB <= memory.TotalMiB {
		n.sample = sample{
			until:  now.Add(c.config.SampleLife),
			cpu:    min(measured.Load/float64(measured.CPUs), maxLoad),
			memory: part(memory.TotalMiB-memory.AvailableMiB, memory.TotalMiB),
			taken:  n.taken,
		}
	}
}
