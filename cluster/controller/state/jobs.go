package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/quota"
	"github.com/ciaocloud/ciao/cluster/store"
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

// Unreleased yields the instances of jobs that [Release] has not been called for, or that still
// have an address.
func Unreleased(r store.Reader) iter.Seq[cluster.Instance] {
	return flagged(r, Instances.Table, unreleased)
}

// Release stores a job's ended instance without what the next run may need: quota, groups, ports,
// volumes and addresses. Ephemeral volumes are deleted. The instance keeps its name and disk space.
//
// If only the node knows whether the program has written to a new volume, the instance is deleted
// instead, because the node says so when it confirms that.
func Release(tx store.Tx, i cluster.Instance, now time.Time) (err error) {
	for _, v := range slices.Collect(Volumes.By(tx, ByInstance, i.ID)) {
		switch {
		case v.Made || v.Ephemeral || i.Node == "":
		case i.ExitCode == nil:
			WantDeleted(&i, now)
			return Instances.Put(tx, i)
		default:
			v.Made = true
			err = errors.Join(err, Volumes.Put(tx, v))
		}
	}
	held := instanceUsage(i)
	err = errors.Join(err, ReleasePorts(tx, i), LeaveVolumes(tx, i))
	i.Released, i.FirstPort, i.Spec.Ports = true, 0, nil
	i.Spec.Requirements.Together, i.Spec.Requirements.Spread = "", ""
	return errors.Join(err, GiveBack(tx, i.Tenant, quota.Sub(held, instanceUsage(i))), Vacate(tx, i))
}

// Vacate stores a released instance without its addresses and external IPs. On a node of an older
// version it keeps them, because that node keeps its port.
func Vacate(tx store.Tx, i cluster.Instance) (err error) {
	if !KeepsPort(tx, i) {
		err = errors.Join(ReleaseAddress(tx, i), DetachInstanceIPs(tx, i.ID))
		i.Addresses, i.MAC = nil, ""
	}
	return errors.Join(err, Instances.Put(tx, i))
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

// NameInUse reports whether a tenant's instance has a name, or a service has or reserves it.
func NameInUse(r store.Reader, tenant, name string) bool {
	_, reserved := serviceOfName(r, tenant, name)
	batch := cluster.Batch{Count: 1, Template: cluster.Instance{Tenant: tenant, Name: name}}
	return reserved || TakenName(r, batch, PendingNames(r, tenant)) != ""
}
