package subject

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// KeepUnreplaced is the minimum retention of the data with which a lost node returns. It may be
// newer than any other copy.
const KeepUnreplaced = 30 * 24 * time.Hour

// Superseded reports whether any copy that a node has of a restoring instance is stale: the
// instance is on another node, or has not run since it was placed back on this one.
func Superseded(i cluster.Instance, node string) bool {
	return i.Node != node || i.State == cluster.Scheduled && !i.Bound
}

// DeletedVolume describes the data of a volume that a node, or Ceph, keeps.
func DeletedVolume(id string, v cluster.Volume, node string) cluster.Deletion {
	if v.Shared() {
		node = ""
	}
	part := cluster.Part{Role: cluster.PartVolume, Volume: v.ID, Name: v.Name, Content: v.Content, Storage: v.Storage, SizeMiB: v.SizeMiB}
	return cluster.Deletion{ID: id, Tenant: v.Tenant, Node: node, Subject: cluster.Subject{Volumes: []cluster.Volume{v}}, Parts: []cluster.Part{part}}
}

// RecordDeletion stores a deletion, regardless of the tenant's limits. It is idempotent. Unless
// wanted is set, the deletion is purged at once: the user asked for that after the node was told to
// keep the data.
func RecordDeletion(tx store.Tx, d cluster.Deletion, keep time.Duration, wanted bool) error {
	if !cluster.ValidID(d.ID) || state.Deletions.Has(tx, d.ID) {
		return nil
	}
	d.Deleted = time.Now().UTC()
	d.Expires = d.Deleted.Add(keep)
	if !state.Tenants.Has(tx, d.Tenant) {
		return nil // the node erases it in time
	}
	if !wanted {
		return state.Deletions.Put(tx, state.Purged(d))
	}
	noun, _, _ := d.Subject.Identify()
	event := DeletionEvent(d, cluster.Info, "DataKept", fmt.Sprintf("is kept until %s; `ciao undelete %s %s` brings it back.", d.Expires.Format(time.RFC3339), noun, d.ID))
	return errors.Join(state.PutEvent(tx, event), state.Deletions.Put(tx, d))
}

// DeletionEvent returns an event with the message "The deleted data of NOUN NAME " + predicate.
func DeletionEvent(d cluster.Deletion, severity cluster.Severity, reason, predicate string) cluster.Event {
	noun, id, name := d.Subject.Identify()
	event := cluster.Event{Severity: severity, Tenant: d.Tenant, Node: d.Node, Reason: reason}
	event.Message = fmt.Sprintf("The deleted data of %s %s %s", noun, cmp.Or(name, id), predicate)
	return event
}
