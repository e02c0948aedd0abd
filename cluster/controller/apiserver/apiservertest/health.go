package apiservertest

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// FailingPath is the path of an HTTP health check whose instances are reported as failing at once.
const FailingPath = "/fail"

// SetProbe makes the CNCIs report a status for the instances of a name, in all their runs. All
// other probes pass, except those of FailingPath.
func (a *API) SetProbe(name string, status cluster.HealthStatus) {
	a.verdicts.Store(name, status)
	for _, value := range a.agents.Range {
		if agent := value.(*agent); agent.wanted.Load() != nil {
			agent.report(a.t.Context(), agent.wanted.Load().Revision, false)
		}
	}
}

// probed adds the agent's verdicts to its report.
func (a *agent) probed(report payload.CNCIState) payload.CNCIState {
	report.Probing, report.Resolves, report.Enforces = true, true, true
	wanted := a.wanted.Load()
	if wanted == nil {
		return report
	}
	names := map[string]string{}
	for _, endpoint := range wanted.Endpoints {
		names[endpoint.Instance] = endpoint.Name
	}
	report.ProbeEpoch = wanted.ProbeEpoch
	for _, probe := range wanted.Probes {
		verdict := payload.Verdict{Status: cluster.HealthPassing}
		if status, set := a.api.verdicts.Load(names[probe.Instance]); set {
			verdict.Status = status.(cluster.HealthStatus)
		} else if probe.Path == FailingPath {
			verdict.Status = cluster.HealthFailing
		}
		if verdict.Status != cluster.HealthPassing {
			verdict.Reason = "its simulated health check fails"
		}
		report.Probes = append(report.Probes, payload.ProbeReport{Instance: probe.Instance, Run: probe.Run, Verdict: verdict, Headers: len(probe.Headers) > 0})
	}
	return report
}
