package ceph

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
)

// Fence implements storage.Fencer. It lists the present clients first, then writes its token, then
// reads all tokens, and only then cuts off the clients. So a caller with an older token never cuts
// off one with a newer token.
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
	used := found.tokens()
	if newest := used[len(used)-1]; newest > token {
		return fmt.Errorf("%w: another instance or node has taken over the volume", cluster.ErrConflict)
	}
	if err := d.block(ctx, others); err != nil {
		return err
	}
	for _, older := range used[:len(used)-1] {
		if _, err := d.rbd(ctx, "image-meta", "remove", d.spec(id), tokenKey(older)); err != nil {
			return err
		}
	}
	return nil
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
		if _, err := d.ceph(ctx, "osd", "blocklist", "add", address); err != nil {
			return fmt.Errorf("blocklist the client %s: %w", address, err)
		}
	}
	return nil
}
