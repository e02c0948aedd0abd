package host

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster/ingress"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

// Metrics reports the counters of the newest proxy, if there is one. A sum over all proxies would
// decrease when an old one exits.
func (h *Host) Metrics(r metrics.Report) {
	all := h.proxies.newestFirst()
	var c ingress.Counters
	if len(all) == 0 || h.proxies.ask(context.Background(), all[0], call{Kind: callCounters}, &c) != nil {
		return
	}
	responses := r.Counter("ciao_ingress_responses_total", "Finished requests, by the class of their status.", "class")
	for i, n := range c.Responses {
		responses(float64(n), fmt.Sprintf("%dxx", i+1))
	}
	r.Counter("ciao_ingress_response_bytes_total", "Bytes of response bodies.")(float64(c.ResponseBytes))
	r.Counter("ciao_ingress_retries_total", "Further attempts to send a request to an instance.")(float64(c.Retries))
	r.Counter("ciao_ingress_refused_requests_total", "Requests that exceeded a limit.")(float64(c.RefusedRequests))
	r.Counter("ciao_ingress_refused_connections_total", "Connections that exceeded a limit.")(float64(c.RefusedConnections))
	r.Gauge("ciao_ingress_open_requests", "Requests in progress, including WebSockets.")(float64(c.OpenRequests))
	r.Gauge("ciao_ingress_open_connections", "Connections from clients.")(float64(c.OpenConnections))
	r.Gauge("ciao_ingress_hosts", "Host names that the proxy serves.")(float64(c.Hosts))
	r.Gauge("ciao_ingress_backends", "Instances that may get requests.")(float64(c.Backends))
	r.Gauge("ciao_ingress_dead_backends", "Those of them that do not answer ARP probes.")(float64(c.DeadBackends))
}
