package carotation

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var errUnconfirmed = fmt.Errorf("%w: that is not this machine's code; `sudo ciao rotate ca` on a controller prints the code of each machine", cluster.ErrPermission)

// Exchange records a machine's report, and returns its order. The caller has verified node by a
// launcher's certificate.
func (m *Manager) Exchange(ctx context.Context, node string, report api.RotationReport) (order api.RotationOrder, err error) {
	var needsKeys bool
	err = m.update(ctx, func(tx store.Tx) error {
		row := state.RotationOf(tx)
		order, needsKeys = api.RotationOrder{Certificate: row.Certificate, Compromised: row.Compromised}, false
		next := m.active(row.Certificate)
		switch {
		case row.Step == "":
			return nil
		case next == nil:
			return errNoKey
		case !state.Nodes.Has(tx, node):
			return state.NoSuch("node", node)
		}
		if state.Recovering(tx, m.Authority) {
			if code, err := cluster.NewRotationCode(next.DeriveKey, node); err != nil || !code.Proves(report.Message(), report.Proof) {
				return cmp.Or(err, errUnconfirmed)
			}
		}
		p, err := record(tx, row, node, func(p *state.RotationProgress) {
			p.Confirmed = true
			if bytes.Equal(report.CA, row.Certificate) && report.Step == row.Step {
				if p.Problem = state.Clip(report.Problem); p.Problem == "" {
					p.Step = report.Step
				}
			}
		})
		if row.Due(tx, node) {
			order.Step, needsKeys = row.Step, p.Controller == "" && slices.Contains(row.Controllers(tx), node)
		}
		return err
	})
	if err == nil && needsKeys && report.Recipient != nil {
		order.Keys, err = m.Authority.Keys().Seal(report.Recipient)
	}
	return order, err
}

func record(tx store.Tx, row state.Rotation, node string, edit func(*state.RotationProgress)) (state.RotationProgress, error) {
	had := row.Progress(tx, node)
	p := had
	if edit(&p); p == had {
		return p, nil
	}
	return p, state.RotationNodes.Put(tx, p)
}

// Run records the step for which this controller has restarted. Every controller runs it. The write
// also shows that it has a quorum again, so that the next one may restart.
func (m *Manager) Run(ctx context.Context, logger *slog.Logger) error {
	return loop.Follow(ctx, loop.Env{Store: m.Store, Logger: logger}, func(ctx context.Context) (never time.Time, _ error) {
		if state.Rotations.Len(m.Store.Latest()) == 0 {
			return never, nil
		}
		return never, m.update(ctx, func(tx store.Tx) error {
			row := state.RotationOf(tx)
			_, err := record(tx, row, m.Self, func(p *state.RotationProgress) { p.Controller = m.step(row) })
			return err
		})
	}, state.Rotations)
}

// step returns the last step that needs no further restart of this controller.
func (m *Manager) step(row state.Rotation) cluster.RotationStep {
	switch {
	case m.active(row.Certificate) == nil:
		return ""
	case !bytes.Equal(m.Authority.Certificate.Raw, row.Certificate):
		return cluster.RotationTrusting
	case len(m.Authority.Trusted()) > 1:
		return cluster.RotationServing
	}
	return cluster.RotationRetiring
}
