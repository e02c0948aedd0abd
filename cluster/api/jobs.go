package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Job runs a workload to its end, on request or on a schedule.
type Job struct {
	ID       string `json:"id" doc:"UUID"`
	Name     string `json:"name"`
	Tenant   string `json:"tenant" doc:"id of its owner"`
	Workload string `json:"workload" doc:"name of its workload"`
	cluster.JobSpec
	State   string        `json:"state" doc:"that of its last run; idle before the first; or deleting"`
	Reason  string        `json:"reason" doc:"that of its last run"`
	Next    time.Time     `json:"next,omitzero" doc:"time of its next scheduled run"`
	Runs    []cluster.Run `json:"runs" nullable:"false" doc:"the runs that are kept, oldest first"`
	Created time.Time     `json:"created"`
}

// PutJob creates a job, or makes it match. Empty fields take their defaults.
type PutJob struct {
	Workload string          `json:"workload" minLength:"1" maxLength:"64" doc:"name or id"`
	Recipe   *CreateWorkload `json:"recipe,omitempty" doc:"creates or replaces the tenant's workload of that name in the same transaction"`
	cluster.JobSpec
}
