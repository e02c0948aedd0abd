package restore

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Request asks for a rollback.
type Request struct {
	To      string // name or id of a snapshot or backup, or subject.LatestRef
	Discard bool   // see subject.RollbackOptions
	Retry   bool   // in place of To: repeat the restore that has failed
}

// RollBack begins to replace the data of a tenant's instance or volume.
func RollBack(tx store.Tx, tenant string, target subject.Target, request Request) (_ cluster.Restore, err error) {
	var from subject.Copy
	options := subject.RollbackOptions{Discard: request.Discard}
	switch unreachable := target.CheckReachable(tx); {
	case (request.To != "") == request.Retry:
		return cluster.Restore{}, fmt.Errorf("%w: either name a snapshot or backup, or retry a failed restore", cluster.ErrInvalid)
	case unreachable != nil:
		return cluster.Restore{}, unreachable
	case request.Retry:
		return subject.Retry(tx, target, options)
	case request.To == subject.LatestRef:
		from, err = subject.Latest(tx, tenant, target)
	default:
		from, err = subject.Find(tx, tenant, request.To)
	}
	if err != nil {
		return cluster.Restore{}, err
	}
	return subject.Rollback(tx, target, from, options)
}

// CreateInstance creates an instance from a tenant's snapshot or backup. An empty name is that of
// the original.
func CreateInstance(tx store.Tx, site state.Site, tenant, ref, name string) (cluster.Instance, cluster.Restore, error) {
	from, err := subject.Find(tx, tenant, ref)
	if err != nil {
		return cluster.Instance{}, cluster.Restore{}, err
	}
	return subject.CreateInstance(tx, site, from, name)
}
