package launcher_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/metrics/metricstest"
	"github.com/ciaocloud/ciao/ssntp"
)

func TestMetrics(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	good, bad := newStart(1), newStart(1)
	n.driver.broken[bad.Name] = cluster.ErrNotFound
	n.run()
	w.send(ssntp.Start, n.id.String(), good)
	w.send(ssntp.Start, n.id.String(), bad)
	w.becomes(good.Instance, cluster.Active)
	w.becomes(bad.Instance, cluster.Failed)
	metricstest.Expect(t, n.made.Metrics,
		`ciao_launcher_instances{kind="container",state="active"} 1`, `ciao_launcher_instances{kind="container",state="failed"} 1`,
		`ciao_launcher_start_seconds_count{kind="container"} 1`, `ciao_launcher_failed_starts_total 1`)
}
