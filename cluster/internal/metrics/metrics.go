// Package metrics serves what a daemon counts, in the format of Prometheus. The labels of a metric
// take few values, and none that a tenant writes. Start reading at [Source] and [Handler].
package metrics

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Source reports what a part of a daemon counts. It is called for each request, from several
// goroutines.
type Source func(Report)

// Report takes metrics.
type Report struct{ out chan<- prometheus.Metric }

// Gauge begins a metric that rises and falls. The returned function takes its values, each with the
// values of the labels.
func (r Report) Gauge(name, help string, labels ...string) func(value float64, labels ...string) {
	return r.begin(prometheus.GaugeValue, name, help, labels)
}

// Counter begins a metric that only grows, as Gauge does.
func (r Report) Counter(name, help string, labels ...string) func(value float64, labels ...string) {
	return r.begin(prometheus.CounterValue, name, help, labels)
}

// Add adds what Prometheus's library counted itself, such as a histogram.
func (r Report) Add(collector prometheus.Collector) { collector.Collect(r.out) }

func (r Report) begin(kind prometheus.ValueType, name, help string, labels []string) func(float64, ...string) {
	description := prometheus.NewDesc(name, help, labels, nil)
	return func(value float64, labels ...string) {
		r.out <- prometheus.MustNewConstMetric(description, kind, value, labels...)
	}
}

// Describe is part of prometheus.Collector. It describes nothing, because the labels that there are
// follow from what is counted.
func (s Source) Describe(chan<- *prometheus.Desc) {}

// Collect is part of prometheus.Collector.
func (s Source) Collect(out chan<- prometheus.Metric) { s(Report{out}) }

// atOnce bounds the requests that are answered at a time; others are refused.
const atOnce = 8

// Handler answers with the metrics of the sources, and of the process.
func Handler(sources ...Source) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	for _, source := range sources {
		registry.MustRegister(source)
	}
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: atOnce})
}

// patience is how long a client may take to ask, and to read the answer.
const patience = 30 * time.Second

// Serve answers GET /metrics on a listener until ctx ends. Whoever reaches the listener may read
// them.
func Serve(ctx context.Context, listener net.Listener, sources ...Source) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", Handler(sources...))
	server := &http.Server{Handler: mux, ReadTimeout: patience, WriteTimeout: patience, IdleTimeout: 2 * time.Minute}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	if err := server.Serve(listener); ctx.Err() == nil {
		return err
	}
	return nil
}
