package apiserver

import (
	"math"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/net/acme"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

// reportHostCertificates reports the certificates that the cluster has ordered for its routes.
func (s *Server) reportHostCertificates(r metrics.Report) {
	now, left := acme.HealthOf(s.config.Controller.View()), math.Inf(1)
	if now.Certificates > 0 {
		left = time.Until(now.FirstExpiry).Seconds()
	}
	r.Gauge("ciao_controller_host_certificates", "Ordered certificates that routes use.")(float64(now.Certificates))
	r.Gauge("ciao_controller_failing_host_certificates", "Those whose renewal has failed or cannot start.")(float64(now.Failing))
	r.Gauge("ciao_controller_host_certificate_expiry_seconds", "Time until the first of them expires; +Inf without any.")(left)
}
