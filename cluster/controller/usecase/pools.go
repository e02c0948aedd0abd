package usecase

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Bounds of a pool.
const (
	maxPoolPrefixes  = 64
	maxPoolAddresses = 1 << 16
)

func poolClaim(name string) string { return "pool/" + name }

// poolsClaim is written by every transaction that adds addresses to a pool. So two at once
// conflict, and no two pools get the same address.
const poolsClaim = "pools"

// CreatePool adds a pool of addresses of the underlay. ErrConflict: some are in another pool, or in
// use by the cluster itself.
func (c *Controller) CreatePool(ctx context.Context, name string, prefixes []netip.Prefix) (cluster.Pool, error) {
	pool := cluster.Pool{ID: uuid.NewString(), Name: name, Created: time.Now().UTC()}
	if !cluster.ValidName(name) {
		return pool, fmt.Errorf("pool %q: %w: its name must be 1 to 63 lower-case letters, digits and hyphens", name, cluster.ErrInvalid)
	}
	err := c.update(ctx, func(tx store.Tx) (err error) {
		if err := state.ClaimName(tx, poolClaim(name), pool.ID, "pool", name); err != nil {
			return err
		}
		if pool.Prefixes, err = grown(tx, pool.ID, nil, prefixes); err != nil {
			return fmt.Errorf("pool %q: %w", name, err)
		}
		return state.Pools.Create(tx, pool)
	})
	return pool, err
}

// UpdatePool adds ranges to a pool and removes ranges, as they were added. ErrConflict: a tenant
// has an address of one.
func (c *Controller) UpdatePool(ctx context.Context, ref string, add, remove []netip.Prefix, match ...Tag) (pool cluster.Pool, err error) {
	err = c.update(ctx, func(tx store.Tx) error {
		if pool, err = findPool(tx, ref, match...); err != nil {
			return err
		}
		if pool.Prefixes, err = repooled(tx, pool, add, remove); err != nil {
			return fmt.Errorf("pool %q: %w", ref, err)
		}
		return state.Pools.Put(tx, pool)
	})
	return pool, err
}

func repooled(tx store.Tx, pool cluster.Pool, add, remove []netip.Prefix) (after []netip.Prefix, err error) {
	if len(add)+len(remove) == 0 {
		return nil, fmt.Errorf("%w: there is nothing to add or remove", cluster.ErrInvalid)
	}
	if after = pool.Prefixes; len(add) > 0 {
		if after, err = grown(tx, pool.ID, after, add); err != nil {
			return nil, err
		}
	}
	return shrunk(tx, pool.ID, after, remove)
}

// shrunk removes ranges from those of a pool. No tenant may have an address of them.
func shrunk(tx store.Tx, pool string, have, less []netip.Prefix) ([]netip.Prefix, error) {
	after := slices.Clone(have)
	for _, prefix := range less {
		at := slices.Index(after, prefix)
		if at < 0 {
			return nil, fmt.Errorf("%w: %s is not one of its ranges, which are %s", cluster.ErrInvalid, cluster.PrefixText(prefix), textOf(have))
		}
		for e := range state.ExternalIPs.By(tx, state.ByPool, pool) {
			if prefix.Contains(e.Address) {
				return nil, fmt.Errorf("%w: tenant %s has %s of %s; it must be deleted first", cluster.ErrConflict, e.Tenant, e.Address, cluster.PrefixText(prefix))
			}
		}
		after = slices.Delete(after, at, at+1)
	}
	return after, nil
}

// DeletePool removes a pool that no tenant has an address of (else ErrConflict).
func (c *Controller) DeletePool(ctx context.Context, ref string, match ...Tag) error {
	return c.update(ctx, func(tx store.Tx) error {
		pool, err := findPool(tx, ref, match...)
		if err != nil {
			return err
		}
		if pool.Lent > 0 {
			return fmt.Errorf("pool %q: %w: tenants have %d of its addresses; they must be deleted first", ref, cluster.ErrConflict, pool.Lent)
		}
		return errors.Join(state.Claims.Delete(tx, poolClaim(pool.Name)), state.Pools.Delete(tx, pool.ID))
	})
}

// Pools lists the pools, in order of ids.
func (c *Controller) Pools(ctx context.Context) ([]cluster.Pool, error) {
	return read(ctx, c, func(r store.Reader) ([]cluster.Pool, error) { return slices.Collect(state.Pools.All(r)), nil })
}

// Pool looks a pool up by id or name.
func (c *Controller) Pool(ctx context.Context, ref string) (cluster.Pool, error) {
	return read(ctx, c, func(r store.Reader) (cluster.Pool, error) { return findPool(r, ref) })
}

// findPool reads the pool's row, which protects it in a transaction.
func findPool(r store.Reader, ref string, match ...Tag) (cluster.Pool, error) {
	id := ref
	if !cluster.ValidID(ref) {
		claimed, err := state.Claims.Get(r, poolClaim(ref))
		if err != nil {
			return cluster.Pool{}, state.NoSuch("pool", ref)
		}
		id = claimed.Owner
	}
	pool, err := state.Pools.Get(r, id)
	if err != nil {
		return cluster.Pool{}, state.NoSuch("pool", ref)
	}
	return pool, CheckMatch("pool", ref, pool, match)
}

// grown adds ranges to those of a pool.
func grown(tx store.Tx, pool string, have, more []netip.Prefix) ([]netip.Prefix, error) {
	after := slices.Clone(have)
	for _, prefix := range more {
		if err := lendable(tx, prefix); err != nil {
			return nil, err
		}
		if len(after) > 0 && after[0].Addr().Is4() != prefix.Addr().Is4() {
			return nil, fmt.Errorf("%w: %s and %s are of different address families; create a pool for each", cluster.ErrInvalid, cluster.PrefixText(after[0]), cluster.PrefixText(prefix))
		}
		for _, other := range after {
			if other.Overlaps(prefix) {
				return nil, fmt.Errorf("%w: %s overlaps its %s; name each address once", cluster.ErrInvalid, cluster.PrefixText(prefix), cluster.PrefixText(other))
			}
		}
		for other := range state.Pools.All(tx) {
			if i := slices.IndexFunc(other.Prefixes, prefix.Overlaps); i >= 0 && other.ID != pool {
				return nil, fmt.Errorf("%w: %s overlaps %s of pool %s; an address can be in one pool only", cluster.ErrConflict, cluster.PrefixText(prefix), cluster.PrefixText(other.Prefixes[i]), other.Name)
			}
		}
		after = append(after, prefix)
	}
	slices.SortFunc(after, netip.Prefix.Compare)
	size := cluster.Pool{Prefixes: after}.Size()
	switch {
	case len(more) == 0:
		return nil, fmt.Errorf("%w: it names no addresses; give a range such as 198.51.100.16/28, or an address", cluster.ErrInvalid)
	case len(after) > maxPoolPrefixes || size > maxPoolAddresses:
		return nil, fmt.Errorf("%w: a pool has at most %d ranges and %d addresses; create several pools", cluster.ErrTooLarge, maxPoolPrefixes, maxPoolAddresses)
	}
	return after, state.Claims.Put(tx, state.Claim{Key: poolsClaim, Owner: pool})
}

// notLendable are ranges that no external IP can be in: those of tenants, and what is not routed
// (RFC 6890).
var notLendable = []netip.Prefix{
	cluster.TenantRange, netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("169.254.0.0/16"),
	netip.MustParsePrefix("224.0.0.0/4"), netip.MustParsePrefix("240.0.0.0/4"),
	netip.MustParsePrefix("::/8"), netip.MustParsePrefix("64:ff9b::/96"), netip.MustParsePrefix("64:ff9b:1::/48"), netip.MustParsePrefix("2002::/16"),
	netip.MustParsePrefix("100::/64"), netip.MustParsePrefix("fe80::/10"), netip.MustParsePrefix("fec0::/10"), netip.MustParsePrefix("ff00::/8"),
}

// leastLent6 is the prefix length of the largest IPv6 range, which has as many addresses as the
// largest of IPv4.
const leastLent6 = 112

// lendable refuses a range that cannot be a pool's, as far as the cluster knows.
func lendable(r store.Reader, prefix netip.Prefix) error {
	address := prefix.Addr()
	if !prefix.IsValid() || address.Is4In6() || address.Is4() && prefix.Bits() < 16 || address.Is6() && prefix.Bits() < leastLent6 {
		return fmt.Errorf("%w: %s is neither a range of IPv4 addresses from /16 to /32 nor one of IPv6 addresses from /%d to /128", cluster.ErrInvalid, cluster.PrefixText(prefix), leastLent6)
	}
	if prefix != prefix.Masked() {
		return fmt.Errorf("%w: %s is not the first address of its range; did you mean %s?", cluster.ErrInvalid, prefix, prefix.Masked())
	}
	if i := slices.IndexFunc(notLendable, prefix.Overlaps); i >= 0 {
		return fmt.Errorf("%w: %s overlaps %s, which is reserved and cannot hold external addresses", cluster.ErrInvalid, cluster.PrefixText(prefix), notLendable[i])
	}
	if own, err := state.OwnRanges.Get(r, state.Range6); err == nil && own.Prefix.Overlaps(prefix) {
		return fmt.Errorf("%w: %s overlaps %s, which is used for tenants' private addresses", cluster.ErrInvalid, cluster.PrefixText(prefix), own.Prefix)
	}
	for address, whose := range ownAddresses(r) {
		if prefix.Contains(address) {
			return fmt.Errorf("%w: %s is the address of %s on the underlay; a pool must not share addresses with nodes, nor with the underlay's DHCP server", cluster.ErrConflict, address, whose)
		}
	}
	return nil
}

// CheckFloatingAddress refuses an address for the ingress that is reserved, or that a node, a CNCI
// or a pool has.
func CheckFloatingAddress(r store.Reader, address netip.Addr) error {
	const remedy = "choose a free address of the nodes' network"
	if i := slices.IndexFunc(notLendable, func(p netip.Prefix) bool { return p.Contains(address) }); i >= 0 {
		return fmt.Errorf("%w: %s is in %s, which is reserved; %s", cluster.ErrInvalid, address, notLendable[i], remedy)
	}
	own := ownAddresses(r)
	for n := range state.Nodes.All(r) {
		if slices.Contains(n.Addresses, address) {
			own[address] = "node " + state.NodeName(n)
		}
	}
	if whose := own[address]; whose != "" {
		return state.Conflictf("%s is the address of %s; %s", address, whose, remedy)
	}
	_, _ = state.Claims.Get(r, poolsClaim) // to conflict with a transaction that adds addresses
	for pool := range state.Pools.All(r) {
		if slices.ContainsFunc(pool.Prefixes, func(p netip.Prefix) bool { return p.Contains(address) }) {
			return state.Conflictf("%s is in pool %s; %s", address, pool.Name, remedy)
		}
	}
	return nil
}

// ownAddresses are the cluster's own addresses on the underlay, and whose they are.
func ownAddresses(r store.Reader) map[netip.Addr]string {
	own := map[netip.Addr]string{}
	if ingress, _ := state.Ingress.Get(r, state.IngressKey); ingress.Address.IsValid() {
		own[ingress.Address] = "the ingress"
	}
	for n := range state.Nodes.All(r) {
		for _, address := range n.Underlay {
			own[address] = "node " + state.NodeName(n)
		}
	}
	for s := range state.Subnets.All(r) {
		for cnci := range state.CNCIsOf(r, s.ID) {
			if cnci.Underlay.IsValid() {
				own[cnci.Underlay] = "the CNCI of a subnet"
			}
		}
	}
	return own
}

func textOf(prefixes []netip.Prefix) string {
	texts := make([]string, len(prefixes))
	for i, prefix := range prefixes {
		texts[i] = cluster.PrefixText(prefix)
	}
	return strings.Join(texts, ", ")
}
