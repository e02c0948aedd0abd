package reconciler

import (
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// meshNews tracks which version of the mesh a node has.
type meshNews struct {
	has, sent uint64
	again     time.Time // when sent is overdue
}

// reviewMesh schedules tendMesh. Every node gets the whole mesh, so the delay grows with their
// number, and many changes share one message.
func (r *Reconciler) reviewMesh() {
	r.deadlines.advance(subject{kind: ofMesh}, time.Now().Add(time.Duration(len(r.nodes))*time.Millisecond))
}

// observeMesh follows the rows that the mesh depends on.
func (r *Reconciler) observeMesh(batch store.Commit) {
	for range state.Encryptions.PeekChanges(batch) {
		r.reviewMesh()
	}
	for range state.Nodes.PeekChanges(batch) {
		r.reviewMesh()
		break
	}
}

// noteMesh takes the version from a node's report.
func (r *Reconciler) noteMesh(id string, status payload.NodeStatus) {
	r.node(id).mesh.has = status.MeshVersion
	if status.MeshVersion != r.meshVersion && slices.Contains(status.Features, cluster.FeatureMesh) {
		r.reviewMesh()
	}
}

// tendMesh sends the mesh to the nodes that have another one, and advances the encryption.
func (r *Reconciler) tendMesh(now time.Time) {
	view := r.store.Latest()
	outdated := r.markRevoked(view)
	if !outdated && state.NextEncryption(view) != state.EncryptionOf(view).Step {
		outdated, r.edits = true, append(r.edits, edit{cost: 2, apply: advanceEncryption})
	}
	if outdated { // the commit schedules the next pass, unless it fails
		r.deadlines.advance(subject{kind: ofMesh}, now.Add(r.timing.Answer))
		return
	}
	var mesh *payload.Mesh
	for id, n := range r.nodes {
		if !r.linked || !n.heard || !slices.Contains(n.features, cluster.FeatureMesh) {
			continue // its next report schedules another pass
		}
		if mesh == nil {
			mesh = new(state.MeshOf(view))
			r.meshVersion = mesh.Version
		}
		if n.mesh.has == mesh.Version && (n.mesh.sent == 0 || n.mesh.sent == mesh.Version) {
			continue
		}
		if n.mesh.sent != mesh.Version || !now.Before(n.mesh.again) {
			n.mesh.sent, n.mesh.again = mesh.Version, now.Add(r.timing.Answer)
			r.order(ssntp.Configure, id, payload.Configure{Mesh: mesh})
		}
		r.deadlines.advance(subject{kind: ofMesh}, n.mesh.again)
	}
}

func advanceEncryption(tx store.Tx) (func(), error) {
	next := state.NextEncryption(tx)
	if next == state.EncryptionOf(tx).Step {
		return nil, nil
	}
	var event cluster.Event
	if next == cluster.EncryptionOn {
		event = cluster.Event{Severity: cluster.Info, Reason: "TunnelsEncrypted", Message: "Tenants' traffic between nodes is now encrypted."}
	}
	return nil, errors.Join(state.Encryptions.Put(tx, state.EncryptionRow{Step: next, Since: time.Now().UTC()}), state.PutEvent(tx, event))
}
