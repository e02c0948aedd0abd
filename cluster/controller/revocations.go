package controller

import (
	"bytes"
	"context"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
	"github.com/ciaocloud/ciao/ssntp"
)

// revocationsInterval is how often the list of revoked certificates is looked at.
const revocationsInterval = time.Second

const newestRevocations = "newest"

// ShareRevocations keeps the list of revoked certificates of this controller and the one in the
// store the same, until ctx ends. Lists that controllers made independently are merged. Every
// controller runs it.
func (c *Controller) ShareRevocations(ctx context.Context) error {
	if c.revocations == nil {
		<-ctx.Done()
		return nil
	}
	again := time.NewTicker(revocationsInterval)
	defer again.Stop()
	var bad []byte // a bad list in the store that was logged
	for {
		stored, err := c.shareRevocations(ctx)
		if err != nil && ctx.Err() == nil && (stored == nil || !bytes.Equal(stored, bad)) {
			bad = stored
			c.logger.Warn("cannot share the list of revoked certificates with other controllers", slog.Any("error", err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-again.C:
		}
	}
}

func (c *Controller) shareRevocations(ctx context.Context) (stored []byte, err error) {
	if c.authority != nil && c.revokedFile != "" {
		if err := c.authority.MergeRevocations(c.revokedFile); err != nil {
			return nil, err
		}
	}
	stored, err = read(ctx, c, func(r store.Reader) ([]byte, error) { return storedRevocations(r), nil })
	if err != nil || bytes.Equal(stored, c.revocations.List()) {
		return stored, err
	}
	var bad error
	if stored != nil {
		bad = c.revocations.Take(stored)
	}
	if !c.revocations.Newer(stored) {
		return stored, bad
	}
	own := c.revocations.List()
	return stored, c.update(ctx, func(tx store.Tx) error {
		if !bytes.Equal(storedRevocations(tx), stored) {
			return nil // another controller was quicker; the next round sees its list
		}
		return state.RevocationLists.Put(tx, state.RevocationsRow{Key: newestRevocations, List: own})
	})
}

// storedRevocations is the list in the store; nil without one.
func storedRevocations(r store.Reader) []byte {
	row, _ := state.RevocationLists.Get(r, newestRevocations)
	return row.List
}

// revokeNode revokes all certificates of a node.
func (c *Controller) revokeNode(node string) error {
	if c.authority == nil || c.revokedFile == "" {
		return nil
	}
	id, err := ssntp.ParseID(node)
	if err != nil {
		return err
	}
	return c.authority.RevokeNode(c.revokedFile, id)
}
