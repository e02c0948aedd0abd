package launcher

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

// tally counts how starts ended since the launcher began.
type tally struct {
	started *prometheus.HistogramVec
	failed  prometheus.Counter
}

func newTally() tally {
	return tally{
		started: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "ciao_launcher_start_seconds", Help: "Time from the command to start an instance until it was active, by kind.",
			Buckets: []float64{0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300},
		}, []string{"kind"}),
		failed: prometheus.NewCounter(prometheus.CounterOpts{Name: "ciao_launcher_failed_starts_total", Help: "Starts of instances that failed."}),
	}
}

// Metrics reports the node's instances and how starts ended.
func (l *Launcher) Metrics(r metrics.Report) {
	type group struct {
		kind  cluster.Kind
		state cluster.State
	}
	counts := map[group]int{}
	l.mu.Lock()
	for _, o := range l.owners {
		counts[group{o.reported.Kind, o.reported.State}]++
	}
	l.mu.Unlock()
	instances := r.Gauge("ciao_launcher_instances", "Instances on the node, by kind and state.", "kind", "state")
	for of, n := range counts {
		instances(float64(n), string(of.kind), string(of.state))
	}
	r.Add(l.tally.started)
	r.Add(l.tally.failed)
}

// noteStart notes when a start began, or that another command ended it.
func (o *owner) noteStart(begins bool) {
	o.begun = time.Time{}
	if begins {
		o.begun = time.Now()
	}
}

// tellStart counts the start in progress when it has ended. Restarts of the node's own are none.
func (o *owner) tellStart() {
	if o.begun.IsZero() {
		return
	}
	switch o.machine.state() {
	case cluster.Starting:
		return
	case cluster.Active:
		o.launcher.tally.started.WithLabelValues(string(o.record.Kind)).Observe(time.Since(o.begun).Seconds())
	case cluster.Failed:
		o.launcher.tally.failed.Inc()
	}
	o.begun = time.Time{}
}
