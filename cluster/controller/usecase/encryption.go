package usecase

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// SetEncryption begins to encrypt the tunnels, or records that an operator wants clear text. The
// latter also cancels a change that is still being prepared.
func (c *Controller) SetEncryption(ctx context.Context, enabled bool) error {
	return c.update(ctx, func(tx store.Tx) error {
		row := state.EncryptionRow{Since: time.Now().UTC(), Declined: !enabled}
		switch present := state.EncryptionOf(tx); {
		case enabled && present.Step != "", !enabled && present.Declined:
			return nil
		case enabled:
			row.Step = cluster.EncryptionPreparing
		case present.Step.Encrypts():
			return state.Conflictf("the tunnels are encrypted, and that cannot be undone; leave out --encrypt=false")
		}
		return state.Encryptions.Put(tx, row)
	})
}
