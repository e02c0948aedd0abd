package carotation

import (
	"context"
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// quietTime is how long a request can outlast its credential, and so create another.
const quietTime = 5 * time.Second

// finish ends the credentials that go with the old CA, and then the rotation.
func (m *Manager) finish(ctx context.Context, row state.Rotation, status api.Rotation, sweep *state.Sweep) (api.Rotation, error) {
	now := time.Now().UTC()
	state.SweepDelete(ctx, sweep, state.Tokens) // they name the old CA
	state.SweepEdit(ctx, sweep, state.Certificates, func(c *cluster.UserCertificate) bool {
		ends := c.CA != row.CA && !c.ExpiredAt(time.Now())
		c.Expires = now.Add(-time.Second)
		return ends
	})
	state.SweepEdit(ctx, sweep, state.Nodes, func(n *cluster.Node) bool {
		had, key := n.MissedRotation, n.Mesh.Key
		n.MissedRotation = !n.Revoked && row.Progress(m.Store.Latest(), n.ID).Step != cluster.RotationRetiring
		if n.MissedRotation && row.Compromised && n.State == cluster.NodeMissing {
			n.Mesh.Key = ""
		}
		return n.MissedRotation != had || n.Mesh.Key != key
	})
	if row.Compromised {
		m.lockOut(ctx, row, sweep, now)
	}
	status.Rows = sweep.Rows
	if row.Compromised { // not counted, because users of an identity provider keep logging in
		state.SweepDelete(ctx, sweep, state.Sessions)
	}
	if sweep.Unfinished {
		status.Rows = sweep.Rows
		return status, sweep.Err
	}
	result := status
	err := m.update(ctx, func(tx store.Tx) error {
		result = status
		switch present := state.RotationOf(tx); {
		case present.CA != row.CA, len(present.Obstacles(tx)) > 0:
			return nil
		case row.Compromised && (present.Swept.IsZero() || status.Rows > 0):
			present.Swept = time.Now().UTC()
			return state.Rotations.Put(tx, present)
		case row.Compromised && now.Sub(present.Swept).Abs() < quietTime:
			return nil
		}
		result.Done = true
		for n := range state.Nodes.All(tx) {
			if n.MissedRotation {
				result.Skipped = append(result.Skipped, state.NodeName(n))
			}
		}
		return errors.Join(state.Rotations.Delete(tx, state.RotationKey),
			state.PutEvent(tx, cluster.Event{Severity: cluster.Info, Reason: "CARotated", Message: "The cluster has replaced its CA."}))
	})
	if err == nil && result.Done {
		state.SweepDelete(ctx, sweep, state.RotationNodes) // any that remain are ignored
	}
	return result, err
}

// lockOut ends what a thief could have created as an operator, or read from a controller's disk.
func (m *Manager) lockOut(ctx context.Context, row state.Rotation, sweep *state.Sweep, now time.Time) {
	state.SweepEdit(ctx, sweep, state.APIKeys.Table, func(k *state.APIKey) bool {
		valid := k.Expires.After(now)
		k.Expires = now
		return valid
	})
	state.SweepEdit(ctx, sweep, state.Users.Table, func(u *state.User) bool {
		had := u.Password != "" || u.Invitation != "" || u.Factor != nil
		u.Password, u.Invitation, u.InvitationExpires, u.Factor = "", "", time.Time{}, nil
		return had
	})
	if !row.Swept.IsZero() {
		return // the following keys may be new ones by now
	}
	state.SweepEdit(ctx, sweep, state.ACMEAccounts, func(a *state.ACMEAccount) bool {
		had := a.SealedKey != nil
		a.SealedKey = nil
		return had
	})
	state.SweepEdit(ctx, sweep, state.HostCertificates, func(c *cluster.HostCertificate) bool {
		later := c.RenewAt.After(now)
		c.RenewAt = now
		return later
	})
}
