package apiserver

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

// The metric of the status names at most maxStatusTenants tenants, those with errors first.
const (
	maxStatusTenants = 100
	otherTenants     = "(other)"
)

// reportStatus counts the entries of `ciao status --admin`.
func (s *Server) reportStatus(r metrics.Report) {
	type labels struct {
		severity     cluster.Severity
		kind, tenant string
		cause        cluster.Cause
	}
	// These two series always exist, so that a clean status differs from an unknown one.
	counts := map[labels]int{{severity: cluster.Error}: 0, {severity: cluster.Warning}: 0}
	survey, names := s.survey(), map[string]string{"": ""}
	for _, e := range survey.Report(usecase.Operator, s.Machines(context.Background(), usecase.Operator)).Entries {
		name, known := names[e.Tenant]
		if !known && len(names) > maxStatusTenants {
			name = otherTenants
		} else if !known {
			tenant, _ := state.Tenants.Get(survey.Store, e.Tenant) // its rows are deleted first
			name, names[e.Tenant] = tenant.Name, tenant.Name
		}
		counts[labels{e.Severity, e.Kind, name, e.Cause}]++
	}
	report := r.Gauge("ciao_controller_status_entries", "Entries of `ciao status --admin`.", "severity", "kind", "cause", "tenant")
	for l, count := range counts {
		report(float64(count), string(l.severity), l.kind, string(l.cause), l.tenant)
	}
}
