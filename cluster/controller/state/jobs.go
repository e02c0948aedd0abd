package state

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Jobs block the deletion of their tenant, as their instances do.
var Jobs = own(Noun[cluster.Job]{
	Table:   "jobs",
	Word:    "job",
	Meta:    func(j cluster.Job) Meta { return Meta{ID: j.ID, Tenant: j.Tenant, Name: j.Name} },
	Bound:   Bound{Rows: 1000, Bytes: 16 << 20},
	Cascade: BlockTenant,
	Size:    jobSize,
})

// jobSize counts the runs that a job may keep and not those that it has, because recording a run
// is never refused.
func jobSize(j cluster.Job) int64 {
	const perRun = maxText + 512
	j.Runs = nil
	row, _ := json.Marshal(j) // it is stored as JSON
	return int64(len(row) + (j.Spec.Keep+1)*perRun)
}

// JobName is the name of a job, or its id when it is gone.
func JobName(r store.Reader, id string) string {
	row, _ := Jobs.Get(r, id)
	return cmp.Or(row.Name, id)
}

var unreleased = flag("unreleased", func(i cluster.Instance) bool { return i.Job != "" && (!i.Released || len(i.Addresses) > 0) })

// Unreleased yields the instances of jobs that are not released yet, or that still have an address.
func Unreleased(r store.Reader) iter.Seq[cluster.Instance] {
	return flagged(r, Instances.Table, unreleased)
}

// KeepsPort reports whether the node of a job's ended instance still has its network port.
func KeepsPort(r store.Reader, i cluster.Instance) bool {
	if i.Node == "" {
		return false
	}
	node, _ := Nodes.Get(r, i.Node)
	return !slices.Contains(node.Features, cluster.FeatureFreeAddresses)
}

// restoredJob rewrites a job of a backup. Any scheduled time until now may have had its run, and a
// run that was under way may have gone on.
func restoredJob(value []byte, now time.Time) ([]byte, error) {
	var j cluster.Job
	if err := json.Unmarshal(value, &j); err != nil {
		return nil, cluster.Wrap(err, "read a job of the backup")
	}
	if now.After(j.Scheduled) {
		j.Scheduled = now.UTC()
	}
	if run, ok := j.LastRun(); ok && run.State == cluster.RunRunning {
		j.Runs[len(j.Runs)-1].Restored = true
	}
	return json.Marshal(j)
}
