package edgesim

import (
	"math/rand/v2"

	"github.com/ciaocloud/ciao/cluster/edge/view"
)

// size is a kind of member or request, with its relative frequency.
type size struct {
	room   view.Room
	weight int
}

func low(cpus, mib int32) view.Room { return view.Room{MilliCPUs: cpus * 1000, MemoryMiB: mib} }

func high(cpus, mib int32) view.Room {
	return view.Room{MilliCPUs: cpus * 1000, MemoryMiB: mib, High: true}
}

// memberSizes are those of configuration.toml in github.com/Strabox/caravela-sim. A weight is the
// product of the percentages of the class, the CPUs and the memory.
var memberSizes = []size{
	{low(1, 256), 65 * 50 * 100},
	{low(2, 512), 65 * 35 * 65},
	{low(2, 1024), 65 * 35 * 35},
	{low(4, 1024), 65 * 15 * 50},
	{low(4, 2048), 65 * 15 * 35},
	{low(4, 4096), 65 * 15 * 15},
	{high(1, 256), 35 * 50 * 100},
	{high(2, 512), 35 * 25 * 65},
	{high(2, 1024), 35 * 25 * 35},
	{high(4, 2048), 35 * 15 * 65},
	{high(4, 4096), 35 * 15 * 35},
	{high(8, 4096), 35 * 10 * 65},
	{high(8, 8198), 35 * 10 * 35},
}

// requestSizes are those of its simulation_regular.toml. The last one asks for 6 CPUs there, which
// only 3.5 % of the members have: too few for 5 % of the containers of a busy edge.
var requestSizes = [...]size{
	{low(1, 250), 25},
	{low(1, 500), 10},
	{low(2, 1000), 15},
	{low(2, 2000), 10},
	{low(3, 3000), 5},
	{high(1, 250), 10},
	{high(2, 750), 10},
	{high(2, 2000), 5},
	{high(3, 3500), 5},
	{high(4, 5000), 5},
}

// draw returns the index of a random size.
func draw(random *rand.Rand, sizes []size) int {
	total := 0
	for _, s := range sizes {
		total += s.weight
	}
	n := random.IntN(total)
	for i, s := range sizes {
		if n -= s.weight; n < 0 {
			return i
		}
	}
	panic("unreachable")
}

// maxUse bounds the use at which the whole mix of requests fits, given the needs of requestSizes.
// Each size needs room for its own requests and all larger ones, even on empty members.
func maxUse(needs []view.Room) float64 {
	var capacity, demand amount
	for _, m := range memberSizes {
		capacity.add(m.room, int64(m.weight))
	}
	for i, need := range needs {
		demand.add(need, int64(requestSizes[i].weight))
	}
	useOfMix := max(ratio(demand.milliCPUs, capacity.milliCPUs), ratio(demand.memoryMiB, capacity.memoryMiB))
	most := 1.0
	for _, need := range needs {
		var places, requests int64
		for _, m := range memberSizes {
			for free := m.room; free.Holds(need); free = free.Minus(need) {
				places += int64(m.weight)
			}
		}
		for i, other := range needs {
			if other.Holds(need) {
				requests += int64(requestSizes[i].weight)
			}
		}
		most = min(most, useOfMix*ratio(places, requests))
	}
	return most
}
