package usecase

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		now, second := time.Now().UTC(), cluster.Duration(time.Second)
		labels := map[string]string{"tier": "front"}
		recipe := cluster.Recipe{Workload: "bbbbbbbb-0000-4000-8000-000000000000", Name: "shop", Spec: cluster.WorkloadSpec{
			Kind: cluster.KindContainer, Image: "shop:1",
			Options: cluster.Options{
				Health:       &cluster.Health{Port: 80, Path: "/", Interval: second, Timeout: second, Retries: 1, StartPeriod: second, NoRestart: true},
				Secrets:      []string{"password"},
				Files:        []cluster.File{{Target: "/etc/shop", Content: "AA==", Base64: true, Mode: "0600"}},
				Capabilities: &cluster.Capabilities{Add: []string{"CHOWN"}, Drop: []string{"ALL"}},
				ShmMiB:       64,
			},
		}}
		revision := cluster.Revision{Number: 1, Recipe: recipe, Secrets: map[string]uint64{"password": 1}, Restarts: 1, Pulls: 1, Cohort: 1, Good: true, Created: now}
		return errors.Join(
			state.Secrets.Add(tx, cluster.Secret{
				ID: "bbbbbbbb-0000-4000-8000-000000000001", Name: "password", Tenant: tenant, Version: 1, Sealed: []byte{1}, Created: now, Changed: now,
			}),
			state.Services.Add(tx, cluster.Service{
				ID: "bbbbbbbb-0000-4000-8000-000000000002", Name: "shop", Tenant: tenant, Current: revision, Previous: &revision,
				Spec: cluster.ServiceSpec{
					Project: "shop", Labels: labels, OnLost: cluster.WaitForLost,
					Update: cluster.UpdatePolicy{Parallel: 2, Stable: &second, Deadline: second, OnFailure: cluster.PauseOnFailure},
				},
				Rollout:   cluster.Rollout{State: cluster.RolloutPaused, Reason: "on request", Started: now, Changed: now, Back: true, Held: true, Force: true},
				Revisions: 1, Numbers: []int{1}, Obstacle: cluster.Obstacle{Reason: "quota", Since: now},
				Address: netip.MustParseAddr("172.16.0.250"), Deleting: true, Created: now,
			}),
			state.Jobs.Add(tx, cluster.Job{
				ID: "bbbbbbbb-0000-4000-8000-000000000003", Name: "report", Tenant: tenant, Recipe: recipe, Scheduled: now, Lease: 1, Deleting: true, Created: now,
				Spec: cluster.JobSpec{Project: "shop", Labels: labels, Schedule: "@daily", TimeZone: "UTC", Count: 1, Parallel: 1, Retries: 1, Timeout: second, Keep: 1},
				Runs: []cluster.Run{{ID: "bbbbbbbb-0000-4000-8000-000000000004", Number: 1, State: cluster.RunSucceeded, Reason: "none", Scheduled: now, Started: now, Finished: now, Count: 1, Created: 1, Succeeded: 1, ExitCode: new(int), Ending: cluster.RunSucceeded, Restored: true}},
			}),
			addServiceFields(tx, now),
			addContentFields(tx),
			addRevisionFields(tx))
	})
}

// addServiceFields sets the fields that schema 6 has added to rows of older tables. Their values
// need not make sense together.
func addServiceFields(tx store.Tx, now time.Time) (err error) {
	const service, job, standIn = "bbbbbbbb-0000-4000-8000-000000000002", "bbbbbbbb-0000-4000-8000-000000000003", "bbbbbbbb-0000-4000-8000-000000000005"
	verdict := cluster.Verdict{Status: cluster.HealthFailing, Reason: "it exits with code 1", Output: "no", Since: now}
	for _, i := range slices.Collect(state.Instances.All(tx)) {
		state.NoteCrash(&i, true, now) // schema 27
		switch {
		case i.IsCNCI():
			i.AgentLost = now
		case i.State == cluster.Active:
			i.Service, i.Revision, i.Number, i.Probe, i.Check = service, 1, 1, verdict, verdict
			i.Spec.Health = &cluster.Health{Command: []string{"false"}}
			i.Member = cluster.Membership{
				Secrets: map[string]uint64{"password": 1}, Restarts: 1, Pulls: 1, Cohort: 1,
				Trial: now, Served: true, Restarting: true, Retries: 1, Retried: now, Kept: true,
			}
		default:
			i.Job, i.Run, i.Number, i.Retries, i.Released = job, 1, 1, 1, true
		}
		err = errors.Join(err, state.Instances.Put(tx, i))
	}
	for _, subnet := range slices.Collect(state.Subnets.All(tx)) {
		subnet.StandIn, subnet.Outage = standIn, "a stand-in is starting"
		err = errors.Join(err, state.Subnets.Put(tx, subnet))
	}
	for _, external := range slices.Collect(state.ExternalIPs.All(tx)) {
		external.Service = service
		err = errors.Join(err, state.ExternalIPs.Put(tx, external))
	}
	return err
}
