package ceph

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// Holders implements storage.Successor. It includes recorded holders that Ceph no longer lists. It
// also removes the obsolete metadata that Succeed leaves behind to keep the guest's pause short.
func (d *Driver) Holders(ctx context.Context, id string) ([]string, error) {
	holders, err := d.holders(ctx, id)
	return holders, cluster.Wrap(err, "list the clients of volume %s", id)
}

func (d *Driver) holders(ctx context.Context, id string) ([]string, error) {
	found, err := d.look(ctx, id)
	if err != nil {
		return nil, err
	}
	holders, err := d.clients(ctx, id)
	if err != nil {
		return nil, err
	}
	// A holder is recorded only after those with older tokens have been cut off.
	var newest uint64
	for _, h := range found.holders() {
		newest = max(newest, h.token)
	}
	var obsolete []string
	for _, h := range found.holders() {
		if h.token < newest {
			obsolete = append(obsolete, h.key())
		} else if !slices.Contains(holders, h.address) {
			holders = append(holders, h.address)
		}
	}
	for _, token := range found.tokens() {
		if token < newest {
			obsolete = append(obsolete, tokenKey(token))
		}
	}
	return holders, d.removeKeys(ctx, id, obsolete)
}

// Succeed implements storage.Successor.
func (d *Driver) Succeed(ctx context.Context, id string, token uint64, holders []string) error {
	return cluster.Wrap(d.succeed(ctx, id, token, holders), "take over volume %s", id)
}

func (d *Driver) succeed(ctx context.Context, id string, token uint64, holders []string) error {
	if !cluster.ValidID(id) {
		return fmt.Errorf("%w: %q is not an id", cluster.ErrInvalid, id)
	}
	if _, err := d.rbd(ctx, "image-meta", "set", d.spec(id), tokenKey(token), "yes"); err != nil {
		return err
	}
	found, err := d.look(ctx, id)
	if err != nil {
		return err
	}
	if found.takenFrom(token) {
		return errTakenOver
	}
	return d.block(ctx, holders)
}
