package bench

import (
	"fmt"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

// BenchmarkUpdate is the time of a rolling update in both orders, beside Docker Swarm with an
// overlay network on the same engine.
func BenchmarkUpdate(b *testing.B) {
	m, e := thisMachine(b), newBare(b)
	prepareInit(m, e)
	ours, theirs := newStopwatch(e, startCiao(m, e)), newStopwatch(e, startSwarmOverlay(m, e))
	var took medians
	round := 0
	for b.Loop() {
		round++
		// One service at a time, because the checks of the others would compete for CPU.
		for _, order := range []cluster.DrainOrder{cluster.StartFirst, cluster.StopFirst} {
			name := fmt.Sprint(order, "-", round)
			ciao, swarm := ours.update(name, order), theirs.update(name, order)
			took.add(string(order)+"-s", ciao)
			took.add(string(order)+"-swarm-s", swarm)
			took.add(string(order)+"-x-of-swarm", ciao/swarm)
		}
	}
	took.report(b)
}

// update returns the seconds that a rolling update of ten web servers takes.
func (w stopwatch) update(name string, order cluster.DrainOrder) float64 {
	web := service{name: name, count: 10, cpus: 0.5, memoryMiB: 32, order: order}
	w.deploy(web)
	web.version++
	took := w.deploy(web)
	w.remove(web)
	return took
}
