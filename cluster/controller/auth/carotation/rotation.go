// Package carotation is the controller's side of replacing the cluster's CA. `ciao rotate ca` makes
// the new key on a controller's machine, and calls [Manager.Advance] until the old CA is gone. Each
// launcher fetches the present step with [Manager.Exchange], changes its machine's files, and
// reports back.
//
// # What is guaranteed
//
//   - A step begins only when every machine has completed the previous one, except for disconnected
//     nodes that are skipped or lost. Controllers take it one at a time.
//   - Only a caller with the new key begins or advances a rotation. That key is never stored, and
//     goes only to the machines of controllers.
//   - After a theft, a machine gets nothing, and its reports do not count, without the code that an
//     operator has brought to it.
package carotation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Manager serves a rotation. Its Authority never changes, because a controller restarts when its
// CA files do.
type Manager struct {
	Store     store.Store
	Authority *certs.Authority
	Vault     *secret.Vault
	Self      string // id of this machine's node
	// Logins describes the users' credentials that still depend on an older CA.
	Logins func(store.Reader) []string
}

// sweepTime bounds the work of one request.
const sweepTime = 5 * time.Second

var errNoKey = fmt.Errorf("%w: this controller does not have the new CA's key yet; start the one that began the rotation, and try again", cluster.ErrUnavailable)

func (m *Manager) update(ctx context.Context, change func(store.Tx) error) error {
	_, err := m.Store.Update(store.MakingRoom(ctx), change)
	return state.Classify(err)
}

// active returns the CA of a certificate in DER, or nil unless this controller trusts it and has
// its key.
func (m *Manager) active(certificate []byte) *certs.Authority {
	for _, ca := range m.Authority.Active() {
		if bytes.Equal(ca.Certificate.Raw, certificate) && !ca.Compromised() {
			return ca
		}
	}
	return nil
}

// Advance begins a rotation, or takes its next step if nothing is in the way.
func (m *Manager) Advance(ctx context.Context, request api.RotateCA) (status api.Rotation, err error) {
	if err := m.Store.Sync(ctx); err != nil {
		return status, state.Classify(err)
	}
	if request.Certificate == nil {
		view := m.Store.Latest()
		for _, ref := range request.Skip {
			if _, err := skippable(view, state.RotationOf(view), ref); err != nil {
				return status, err
			}
		}
		return describe(view), nil
	}
	next := m.active(request.Certificate)
	if next == nil {
		return status, errNoKey
	}
	if code, err := cluster.NewRotationCode(next.DeriveKey, ""); err != nil || !code.Proves(nil, request.Code.Prove(nil)) {
		return status, cmp.Or(err, fmt.Errorf("%w: only root on a controller's machine can replace the CA", cluster.ErrPermission))
	}
	var row state.Rotation
	err = m.update(ctx, func(tx store.Tx) (err error) {
		if row, err = m.begin(tx, next); err != nil || row.Step == "" {
			status = api.Rotation{Done: true}
			return err
		}
		err = skip(tx, &row, request.Skip)
		status = describe(tx)
		return err
	})
	if err != nil || status.Done || len(status.Obstacles) > 0 {
		return status, err
	}
	return m.complete(store.MakingRoom(ctx), row, status, request.Force)
}

// begin returns the rotation to a CA, and creates it if necessary. It returns zero if that is over.
func (m *Manager) begin(tx store.Tx, next *certs.Authority) (state.Rotation, error) {
	had := state.RotationOf(tx)
	row := state.Rotation{
		Certificate: next.Certificate.Raw, CA: certs.AuthorityID(next.Certificate), Origin: m.Self,
		Compromised: m.Authority.TrustsCompromised(), Step: cluster.RotationTrusting, Since: time.Now().UTC(),
	}
	urgent := row.Compromised && !had.Compromised
	switch {
	case had.CA == row.CA, had.Step == "" && len(m.Authority.Trusted()) == 1:
		return had, nil
	case had.Step != "" && !urgent && holder(tx, had) != "":
		return had, state.Conflictf("another rotation has begun; continue it with `sudo ciao rotate ca` on %s", holder(tx, had))
	}
	event := cluster.Event{Severity: cluster.Info, Reason: "CARotating", Message: "The cluster has begun to replace its CA."}
	if row.Compromised {
		event.Severity, event.Message = cluster.Warning, "The cluster has begun to replace its CA, which is compromised."
	}
	own := state.RotationProgress{Node: m.Self, CA: row.CA, Confirmed: true}
	return row, errors.Join(state.Rotations.Put(tx, row), state.RotationNodes.Put(tx, own), state.PutEvent(tx, event))
}

// skip records nodes that the rotation does not wait for.
func skip(tx store.Tx, row *state.Rotation, refs []string) error {
	for _, ref := range refs {
		n, err := skippable(tx, *row, ref)
		if err != nil {
			return err
		}
		if !slices.Contains(row.Skipped, n.ID) {
			row.Skipped = append(slices.Clip(row.Skipped), n.ID)
			if err := state.Rotations.Put(tx, *row); err != nil {
				return err
			}
		}
	}
	return nil
}

func skippable(r store.Reader, row state.Rotation, ref string) (cluster.Node, error) {
	for n := range state.Nodes.All(r) {
		switch {
		case n.ID != ref && n.Hostname != ref:
		case slices.Contains(row.Controllers(r), n.ID):
			return n, state.Conflictf("node %s is a controller, and cannot be skipped; start it, or run `ciao demote node %[1]s`", ref)
		case n.State != cluster.NodeMissing && !slices.Contains(row.Skipped, n.ID):
			return n, state.Conflictf("node %s is connected, and skipping it would cut it off; leave out --skip, or run `ciao revoke node` if it is not yours", ref)
		default:
			return n, nil
		}
	}
	return cluster.Node{}, state.NoSuch("node", ref)
}

// complete does the controller's part of a step that all machines have taken, and begins the next.
func (m *Manager) complete(ctx context.Context, row state.Rotation, status api.Rotation, force bool) (api.Rotation, error) {
	sweep := &state.Sweep{Store: m.Store, Until: time.Now().Add(sweepTime)}
	if row.Step.Reached(cluster.RotationRenewing) {
		m.Vault.Reseal(ctx, sweep)
	}
	if row.Step == cluster.RotationRetiring {
		return m.finish(ctx, row, status, sweep)
	}
	if status.Rows = sweep.Rows; sweep.Unfinished {
		return status, sweep.Err
	}
	if row.Step == cluster.RotationRenewing && !row.Compromised && !force {
		if status.Logins = m.Logins(m.Store.Latest()); len(status.Logins) > 0 {
			return status, nil
		}
	}
	err := m.update(ctx, func(tx store.Tx) (err error) {
		if now := state.RotationOf(tx); now.CA == row.CA && now.Step == row.Step && len(now.Obstacles(tx)) == 0 {
			now.Step, now.Since = now.Step.Next(), time.Now().UTC()
			sealing := state.Claim{Key: state.SealingClaim, Owner: certs.KeyID(m.active(row.Certificate).Certificate).String()}
			err = errors.Join(state.Rotations.Put(tx, now), state.Claims.Put(tx, sealing))
		}
		status = describe(tx)
		return err
	})
	return status, err
}

func describe(r store.Reader) api.Rotation {
	row := state.RotationOf(r)
	if row.Step == "" {
		return api.Rotation{}
	}
	return api.Rotation{Certificate: row.Certificate, Step: row.Step, Compromised: row.Compromised, Holder: holder(r, row), Obstacles: row.Obstacles(r)}
}

// holder returns the name of a controller that has the new key, or "".
func holder(r store.Reader, row state.Rotation) (name string) {
	for _, id := range row.Controllers(r) {
		n, _ := state.Nodes.Get(r, id)
		if (id == row.Origin || row.Progress(r, id).Controller != "") && (name == "" || n.State != cluster.NodeMissing) {
			name = cmp.Or(n.Hostname, id)
		}
	}
	return name
}
