package reconciler

import (
	"bytes"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// watchRevocations looks at the list, and at a rotation of the CA, again in a second.
func (r *Reconciler) watchRevocations(now time.Time) {
	if r.revocations != nil {
		r.deadlines.set(subject{kind: ofRevocations}, now.Add(time.Second))
	}
}

// tellRevocations sends a changed list of revoked certificates to everybody.
func (r *Reconciler) tellRevocations() {
	if list := r.revocations.List(); r.linked && !bytes.Equal(list, r.revoked) {
		r.order(ssntp.Revoke, "", payload.Revoke{List: list})
		r.revoked = list
		r.reviewMesh()
	}
}

// markRevoked records which nodes are on the list, and reports whether any row lacked that. The
// list outlasts a restore of the store, so an old backup does not bring back the key of such a
// node.
func (r *Reconciler) markRevoked(view store.Reader) (found bool) {
	if r.revocations == nil || len(r.revocations.List()) == 0 {
		return false
	}
	for n := range state.Nodes.All(view) {
		if id, err := ssntp.ParseID(n.ID); err == nil && !n.Revoked && r.revocations.HasID(id) {
			found = true
			r.editNode(n.ID, func(n *cluster.Node) (cluster.Event, bool) {
				n.Revoked = true
				return cluster.Event{}, true
			})
		}
	}
	return found
}

// tellRevocationsTo sends the list to a node that has just connected.
func (r *Reconciler) tellRevocationsTo(node string) {
	if len(r.revoked) > 0 {
		r.order(ssntp.Revoke, node, payload.Revoke{List: r.revoked})
	}
}
