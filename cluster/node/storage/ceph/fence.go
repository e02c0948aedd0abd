package ceph

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Ceph lists a client only until half a minute after its last sign of life, but lets it write again
// when it reconnects. So an image's metadata also records its holders:
//
//   - Confirm records the holders, and then reads the tokens.
//   - Fence records its token, and then reads the holders.
//
// However the two overlap, Confirm sees the newer token, or Fence sees the older holder.

// ban is how long a client stays on the blocklist. It must outlast a partition, and Ceph's default
// is an hour. Every entry makes the OSD map larger until it expires.
const ban = 30 * 24 * time.Hour

var errTakenOver = fmt.Errorf("%w: another instance or node has taken over the volume", cluster.ErrConflict)

// Fence implements storage.Fencer. It lists the clients before it reads the tokens, so a caller
// with an older token never cuts off one with a newer token.
func (d *Driver) Fence(ctx context.Context, id string, token uint64) error {
	return cluster.Wrap(d.fence(ctx, id, token), "take over volume %s", id)
}

func (d *Driver) fence(ctx context.Context, id string, token uint64) error {
	if !cluster.ValidID(id) {
		return fmt.Errorf("%w: %q is not an id", cluster.ErrInvalid, id)
	}
	if _, err := d.rbd(ctx, "image-meta", "set", d.spec(id), tokenKey(token), "yes"); err != nil {
		return err
	}
	others, err := d.clients(ctx, id)
	if err != nil {
		return err
	}
	found, err := d.look(ctx, id)
	if err != nil {
		return err
	}
	if found.takenFrom(token) {
		return errTakenOver
	}
	var obsolete []string
	for _, h := range found.holders() {
		// A holder with the same token ran on this node, which knows that it has ended. But stopped
		// sharers on two nodes can have the same token for a file system.
		if (h.token < token || found.content() == cluster.ContentFiles) && !slices.Contains(others, h.address) {
			others = append(others, h.address)
		}
		obsolete = append(obsolete, h.key())
	}
	for _, older := range found.tokens() {
		if older < token {
			obsolete = append(obsolete, tokenKey(older))
		}
	}
	if err := d.block(ctx, others); err != nil {
		return err
	}
	return d.removeKeys(ctx, id, obsolete)
}

// removeKeys removes keys from an image's metadata.
func (d *Driver) removeKeys(ctx context.Context, id string, keys []string) error {
	for _, key := range keys {
		if _, err := d.rbd(ctx, "image-meta", "remove", d.spec(id), key); err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return err
		}
	}
	return nil
}

// Confirm implements storage.Fencer.
func (d *Driver) Confirm(ctx context.Context, id string, token uint64) error {
	return cluster.Wrap(d.confirm(ctx, id, token), "take over volume %s", id)
}

func (d *Driver) confirm(ctx context.Context, id string, token uint64) error {
	if !cluster.ValidID(id) {
		return fmt.Errorf("%w: %q is not an id", cluster.ErrInvalid, id)
	}
	clients, err := d.clients(ctx, id)
	if err != nil {
		return err
	}
	for _, address := range clients {
		if _, err := d.rbd(ctx, "image-meta", "set", d.spec(id), holder{token, address}.key(), "yes"); err != nil {
			return err
		}
	}
	found, err := d.look(ctx, id)
	switch {
	case err != nil:
		return err
	case found.takenFrom(token):
		return errTakenOver
	case len(clients) == 0:
		return fmt.Errorf("%w: Ceph does not list the instance as its client", cluster.ErrUnavailable)
	}
	return nil
}

// forgetHolders removes the holders of a token once they have closed the image, so that the next
// Fence need not add them to the blocklist.
func (d *Driver) forgetHolders(ctx context.Context, id string, token uint64) error {
	found, err := d.look(ctx, id)
	if err != nil {
		return err
	}
	var keys []string
	for _, h := range found.holders() {
		if h.token == token {
			keys = append(keys, h.key())
		}
	}
	return d.removeKeys(ctx, id, keys)
}

func tokenKey(token uint64) string { return tokenPrefix + strconv.FormatUint(token, 10) }

// expel cuts off everybody who has an image open for writing.
func (d *Driver) expel(ctx context.Context, id string) error {
	clients, err := d.clients(ctx, id)
	if err != nil {
		return err
	}
	return d.block(ctx, clients)
}

// clients are the addresses of those who have an image open for writing. A dead client stays listed
// for half a minute.
func (d *Driver) clients(ctx context.Context, id string) (addresses []string, err error) {
	said, err := d.rbd(ctx, "status", "--format", "json", d.spec(id))
	if err != nil {
		return nil, err
	}
	var status struct {
		Watchers []struct {
			Address string `json:"address"`
		} `json:"watchers"`
	}
	if err := json.Unmarshal(said, &status); err != nil {
		return nil, fmt.Errorf("%w: `rbd status` says %q", cluster.ErrUnavailable, said)
	}
	for _, watcher := range status.Watchers {
		addresses = append(addresses, watcher.Address)
	}
	return addresses, nil
}

// block makes Ceph refuse clients from now on. An address belongs to one connection of one process
// and is never reused.
func (d *Driver) block(ctx context.Context, clients []string) error {
	for _, address := range clients {
		if _, err := d.ceph(ctx, "osd", "blocklist", "add", address, strconv.Itoa(int(ban.Seconds()))); err != nil {
			return fmt.Errorf("blocklist the client %s: %w", address, err)
		}
	}
	return nil
}
