package usecase

import (
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 18 has added the faults of nodes, controllers and routes.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, _ string) (err error) {
		now := time.Now().UTC()
		for _, n := range slices.Collect(state.Nodes.All(tx)) {
			n.Faults = []cluster.Fault{
				{Cause: cluster.CauseEngine, Kind: cluster.KindVM, Reason: "no answer", Since: now, Failover: now},
				{Cause: cluster.CauseMTU, Peer: "cccccccc-0000-4000-8000-000000000080", MTU: 1400, Reason: "large packets are lost", Since: now},
			}
			err = errors.Join(err, state.Nodes.Put(tx, n))
		}
		for _, c := range slices.Collect(state.Controllers.All(tx)) {
			c.Report.SlowDisk, c.Report.DiskProblem = 300*time.Millisecond, "read-only file system"
			err = errors.Join(err, state.Controllers.Put(tx, c))
		}
		for _, n := range slices.Collect(state.IngressNodes.All(tx)) {
			n.Failing = map[string]cluster.FailingRequests{"api.example.org/v1": {Status: 503, Problem: "connection refused", Most: true, Since: now}}
			err = errors.Join(err, state.IngressNodes.Put(tx, n))
		}
		return err
	})
}
