package state

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// maxKeptLogs is how many ended logs of a tenant are listed. TrimLogs removes the oldest beyond it.
const maxKeptLogs = 1000

// KeptLogs are the logs whose instances have left their nodes. They are no noun, because no
// deletion may be refused for them.
var KeptLogs = table("kept-logs", cluster.Log.ID,
	store.Index[cluster.Log]{Name: ByTenant, Keys: func(l cluster.Log) []string { return []string{l.Tenant} }, Weigh: one[cluster.Log]},
	store.Index[cluster.Log]{Name: ByInstance, Keys: func(l cluster.Log) []string { return []string{l.Instance} }})

// OwnersOf names an instance's project, service and job.
func OwnersOf(r store.Reader, i cluster.Instance) (names cluster.OwnerNames) {
	if s := Services.Peek(r, i.Service); s != nil {
		names.Project, names.Service = s.Spec.Project, s.Name
	}
	if j := Jobs.Peek(r, i.Job); j != nil {
		names.Project, names.Job = j.Spec.Project, j.Name
	}
	return names
}

// LogOf returns the log of an instance on its present node.
func LogOf(r store.Reader, i cluster.Instance) cluster.Log {
	return cluster.Log{Instance: i.ID, Node: i.Node, Tenant: i.Tenant, Name: i.Name, Owners: OwnersOf(r, i)}
}

// KeepLog records that an instance's log has ended on its node. It belongs in the transaction that
// takes the instance from there, so that every list of logs has the log.
func KeepLog(tx store.Tx, i cluster.Instance) (err error) {
	if i.Purge {
		for _, l := range slices.Collect(KeptLogs.By(tx, ByInstance, i.ID)) {
			err = errors.Join(err, KeptLogs.Delete(tx, l.ID()))
		}
		return err
	}
	ran := i.Node != "" && (i.Bound || i.Restarts > 0 || i.Retries > 0)
	// A mass deletion would write rows only for TrimLogs to remove them.
	if !ran || i.IsCNCI() || KeptLogs.Tally(tx, ByTenant, i.Tenant).Rows >= 2*maxKeptLogs {
		return nil
	}
	l := LogOf(tx, i)
	l.Ended = time.Now().UTC()
	return KeptLogs.Put(tx, l)
}

// KeepLogs is KeepLog for the last step of a transaction that cannot be split. It leaves out the
// logs for which that has no room.
func KeepLogs(tx store.Tx, instances []cluster.Instance) (err error) {
	const spare = 16
	for _, i := range instances {
		if tx.Operations() < store.MaxOperations-spare {
			err = errors.Join(err, KeepLog(tx, i))
		}
	}
	return err
}

// StillKept reports whether an ended log may still be on its node.
func StillKept(r store.Reader, l cluster.Log, now time.Time) bool {
	node := Nodes.Peek(r, l.Node)
	return now.Sub(l.Ended) < cluster.KeptLogPeriod && Tenants.Has(r, l.Tenant) &&
		node != nil && slices.Contains(node.Features, cluster.FeatureKeptLogs)
}

// TrimLogs forgets the logs that are no longer kept, and each tenant's oldest beyond the limit.
func TrimLogs(ctx context.Context, db store.Store, now time.Time) error {
	view := db.Latest()
	var old []cluster.Log
	for tenant := range KeptLogs.Tallies(view, ByTenant) {
		logs := slices.Collect(KeptLogs.By(view, ByTenant, tenant))
		sorting.Sort(logs, func(a, b cluster.Log) int { return b.Ended.Compare(a.Ended) })
		for n, l := range logs {
			if n >= maxKeptLogs || !StillKept(view, l, now) {
				old = append(old, l)
			}
		}
	}
	for some := range slices.Chunk(old, store.MaxOperations/2) {
		_, err := db.Update(ctx, func(tx store.Tx) (err error) {
			for _, l := range some {
				if row := KeptLogs.Peek(tx, l.ID()); row != nil && row.Ended.Equal(l.Ended) {
					err = errors.Join(err, KeptLogs.Delete(tx, l.ID()))
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
