package launcher_test

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/ssntp"
)

func TestControllerSlowsStatisticsDown(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	n.config = func(c *launcher.Config) { c.Statistics = time.Millisecond }
	n.run()
	n.ready()
	var inventories, samples int
	w.change(func() { inventories = len(w.listed) })
	w.send(ssntp.RequestInventory, n.id.String(), payload.RequestInventory{SampleEvery: 100_000 * time.Hour})
	n.eventually("the inventory", func() bool { samples = len(w.samples); return len(w.listed) > inventories })
	for range 3 {
		s := newStart(1)
		w.send(ssntp.Start, n.id.String(), s)
		w.becomes(s.Instance, cluster.Active)
	}
	w.change(func() {
		// One sample may already have been in progress.
		if more := len(w.samples) - samples; more > 1 {
			t.Errorf("%d more samples came", more)
		}
	})
}

func TestConfiguredSamplerReplacesTheMachine(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	n.config = func(c *launcher.Config) {
		c.Statistics = time.Millisecond
		c.Machine = func() cluster.NodeStatistics { return cluster.NodeStatistics{CPUs: 977} }
	}
	n.run()
	w.eventually("statistics from Config.Machine", func() bool {
		return len(w.samples) > 0 && w.samples[0].CPUs == 977 && w.samples[0].Node == n.id.String()
	})
}
