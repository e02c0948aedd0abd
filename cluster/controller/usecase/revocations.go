package usecase

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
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

// errListReplaced means that another controller has stored a list since this one has read it.
var errListReplaced = fmt.Errorf("%w: other controllers keep changing the list", cluster.ErrUnavailable)

// shareRevocations returns nil only if the store has everything that this controller has revoked.
func (c *Controller) shareRevocations(ctx context.Context) (stored []byte, err error) {
	ctx = store.MakingRoom(ctx) // the hub and the nodes must learn of a revocation on a full disk, too
	merge := func() error {
		if c.authority == nil || c.revokedFile == "" {
			return nil
		}
		return c.authority.MergeRevocations(c.revokedFile)
	}
	for range 2 * cluster.MaxControllers {
		if stored, err = exchangeRevocations(ctx, c.store, c.revocations, merge); !errors.Is(err, errListReplaced) {
			break
		}
	}
	return stored, state.Classify(err)
}

// exchangeRevocations merges the stored list into this controller's, and stores the result if it is
// newer.
func exchangeRevocations(ctx context.Context, db store.Store, own Revocations, merge func() error) (stored []byte, err error) {
	stored = storedRevocations(db.Latest())
	var bad error
	if stored != nil && !bytes.Equal(stored, own.List()) {
		bad = own.Take(stored)
	}
	if err := merge(); err != nil {
		return nil, err
	}
	if bytes.Equal(stored, own.List()) || !own.Newer(stored) {
		return stored, bad
	}
	list := own.List()
	_, err = db.Update(ctx, func(tx store.Tx) error {
		if !bytes.Equal(storedRevocations(tx), stored) {
			return errListReplaced
		}
		return state.RevocationLists.Put(tx, state.RevocationsRow{Key: newestRevocations, List: list})
	})
	return stored, err
}

// requireShared stores the list if there are several controllers. Otherwise a revocation would be
// lost with the machine that has acknowledged it.
func (c *Controller) requireShared(ctx context.Context) error {
	if c.revocations == nil || state.Controllers.Len(c.store.Latest()) < 2 {
		return nil
	}
	if _, err := c.shareRevocations(ctx); err != nil {
		return fmt.Errorf("the revocation is in force only on this controller: %w; repeat the command", err)
	}
	return nil
}

// storedRevocations is the list in the store; nil without one.
func storedRevocations(r store.Reader) []byte {
	row, _ := state.RevocationLists.Get(r, newestRevocations)
	return row.List
}

// RevokeIdentity revokes all certificates with an id: that of a node, a controller, a scheduler or
// a key.
func (c *Controller) RevokeIdentity(identity string) error {
	if c.authority == nil || c.revokedFile == "" {
		return nil
	}
	id, err := ssntp.ParseID(identity)
	if err != nil {
		return err
	}
	if err := c.authority.RevokeNode(c.revokedFile, id); err != nil {
		return err
	}
	return c.requireShared(context.Background()) // even if the caller has left; the store has a deadline
}
