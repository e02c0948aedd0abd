package nouns

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Jobs run workloads to their end.
var Jobs = Noun[api.Job]{
	Plural:  "jobs",
	Name:    func(j api.Job) string { return j.Name },
	Tenant:  func(j api.Job) string { return j.Tenant },
	Columns: "name, state, workload, schedule, last run, next, reason",
	Details: "name, state, reason, workload, kind, image, project, schedule, time zone, next, count, parallel, retries, timeout, keep, temporary, labels, tenant, created, id",
	Values: map[string]func(api.Job) string{
		"reason":   func(j api.Job) string { return reasonOr(j.Reason, j.Attention) },
		"last run": func(j api.Job) string { return terminal.Text(lastStart(j)) },
		"timeout": func(j api.Job) string {
			if j.Timeout == 0 {
				return ""
			}
			return j.Timeout.String()
		},
	},
	Keys:   map[string]func(api.Job) int64{"last run": func(j api.Job) int64 { return lastStart(j).Unix() }},
	List:   (*client.Client).Jobs,
	Get:    (*client.Client).Job,
	Remove: (*client.Client).DeleteJob,

	Attention: func(j api.Job) *cluster.Concern { return j.Attention },
}

func lastStart(j api.Job) time.Time {
	if len(j.Runs) == 0 {
		return time.Time{}
	}
	return j.Runs[len(j.Runs)-1].Started
}

// RunColumns are the columns of a job's runs.
var RunColumns = terminal.Columns("run, state, started, took, succeeded, exit code, reason", map[string]func(cluster.Run) string{
	"run":       func(r cluster.Run) string { return strconv.FormatUint(r.Number, 10) },
	"took":      func(r cluster.Run) string { return Took(r).String() },
	"succeeded": func(r cluster.Run) string { return fmt.Sprintf("%d/%d", r.Succeeded, r.Count) },
})

// Took is how long a run took, or has taken so far, in whole seconds.
func Took(r cluster.Run) time.Duration {
	return max(0, cmp.Or(r.Finished, time.Now()).Sub(r.Started).Round(time.Second))
}
