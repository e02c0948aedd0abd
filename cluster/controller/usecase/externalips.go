package usecase

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// ExternalIPRequest asks for an address of a pool.
type ExternalIPRequest struct {
	Pool     string // name or id; empty: the only one there is, or the only one of IPv4
	Instance string // name or id of the instance or service to attach it to; empty: nothing
}

// ExternalIP is an external IP as shown to people.
type ExternalIP struct {
	cluster.ExternalIP
	PoolName     string
	InstanceName string // empty unless it is attached to an instance
	ServiceName  string // empty unless it is attached to a service
	// the address of that instance or service in its subnet; invalid when it is attached to nothing
	Internal netip.Addr
}

// CreateExternalIP gives a tenant a free address of a pool, and attaches it if the request names an
// instance or a service. Errors: ErrOverQuota, ErrNoCapacity (the pool is used up), ErrNotFound.
// After an error nothing remains.
func (c *Controller) CreateExternalIP(ctx context.Context, tenantID string, request ExternalIPRequest) (created ExternalIP, err error) {
	if request.Instance != "" {
		if err := c.unfoldTarget(ctx, tenantID, request.Instance); err != nil {
			return ExternalIP{}, err
		}
	}
	err = c.update(ctx, func(tx store.Tx) error {
		pool, err := choosePool(tx, request.Pool)
		if err != nil {
			return err
		}
		row := cluster.ExternalIP{Pool: pool.ID, Tenant: tenantID, State: cluster.ExternalReserved, Created: time.Now().UTC()}
		if row.Address, err = freeAddress(tx, pool); err != nil {
			return err
		}
		pool.Lent++
		if request.Instance != "" {
			if err := attach(tx, tenantID, request.Instance, &row); err != nil {
				return err
			}
		}
		created = describeExternalIP(tx, row)
		return errors.Join(state.ExternalIPs.Add(tx, row), state.Pools.Put(tx, pool))
	})
	c.noteRefusal(ctx, tenantID, err)
	return created, err
}

// choosePool finds the named pool, or else the only one, or the only one of IPv4.
func choosePool(r store.Reader, ref string) (cluster.Pool, error) {
	if ref != "" {
		return findPool(r, ref)
	}
	var names, names4 []string
	for pool := range state.Pools.All(r) {
		names = append(names, pool.Name)
		if slices.ContainsFunc(pool.Prefixes, func(p netip.Prefix) bool { return p.Addr().Is4() }) {
			names4 = append(names4, pool.Name)
		}
	}
	switch {
	case len(names) == 0:
		return cluster.Pool{}, fmt.Errorf("%w: there is no pool of external IPs; an operator can create one with `ciao create pool`", cluster.ErrNotFound)
	case len(names) == 1:
		return findPool(r, names[0])
	case len(names4) == 1:
		return findPool(r, names4[0])
	}
	slices.Sort(names)
	return cluster.Pool{}, fmt.Errorf("%w: specify one of the pools: %s", cluster.ErrInvalid, strings.Join(names, ", "))
}

// freeAddress is a random free address of a pool. The lowest one would tell a tenant how many
// others have.
func freeAddress(r store.Reader, pool cluster.Pool) (netip.Addr, error) {
	own := ownAddresses(r)
	free := func(address netip.Addr) bool {
		return own[address] == "" && !state.ExternalIPs.Has(r, address.String())
	}
	var before netip.Addr // the first free one before the random start
	skip := rand.IntN(max(pool.Size(), 1))
	for address := range pool.Addresses() {
		switch skip--; {
		case skip >= 0 && before.IsValid():
		case !free(address):
		case skip >= 0:
			before = address
		default:
			return address, nil
		}
	}
	if before.IsValid() {
		return before, nil
	}
	return netip.Addr{}, fmt.Errorf("pool %q: %w: all of its %d addresses are taken; delete an external IP, or ask an operator for more", pool.Name, cluster.ErrNoCapacity, pool.Size())
}

// unfoldTarget is UnfoldInstance where ref may name a service, too.
func (c *Controller) unfoldTarget(ctx context.Context, scope, ref string) error {
	if err := c.UnfoldInstance(ctx, scope, ref); !errors.Is(err, cluster.ErrNotFound) {
		return err
	}
	return nil
}

// attachToService writes the service's row, so that it conflicts with the service's deletion.
func attachToService(tx store.Tx, service cluster.Service, row *cluster.ExternalIP) error {
	switch {
	case service.Deleting:
		return fmt.Errorf("service %q: %w: it is being deleted", service.Name, cluster.ErrConflict)
	case !row.Address.Is4():
		return fmt.Errorf("service %q: %w: services have no IPv6 address to map %s to; attach an IPv4 address", service.Name, cluster.ErrConflict, row.Address)
	case len(serviceAddresses(tx, service.ID)) >= cluster.MaxExternalIPsPerInstance:
		return fmt.Errorf("service %q: %w: it has %d external IPs, which is the limit; detach one first", service.Name, cluster.ErrTooLarge, cluster.MaxExternalIPsPerInstance)
	}
	row.Service, row.Subnet, row.State, row.Reason = service.ID, service.Subnet, cluster.ExternalMapping, ""
	return state.Services.Put(tx, service)
}

// attach maps an external IP to an instance or a service; the two never share a name in a tenant.
// It writes the tenant's usage row, as the removal of an instance does, so that an instance that is
// being removed gets no external IP.
func attach(tx store.Tx, scope, ref string, row *cluster.ExternalIP) error {
	if service, err := state.Services.Find(tx, row.Tenant, ref); err == nil {
		return attachToService(tx, service, row)
	}
	instance, _, err := findInstance(tx, scope, ref)
	if err != nil {
		return err
	}
	switch {
	case instance.Tenant != row.Tenant:
		return fmt.Errorf("instance %q: %w: it does not belong to the same tenant as %s", ref, cluster.ErrConflict, row.Address)
	case instance.Desired == cluster.WantDeleted:
		return fmt.Errorf("instance %q: %w: it is being deleted", ref, cluster.ErrConflict)
	case instance.Released:
		return fmt.Errorf("instance %q: %w: its run has finished; attach it to an instance that runs", ref, cluster.ErrConflict)
	case !state.AddressFor(row.Address, instance.Addresses).IsValid():
		return fmt.Errorf("instance %q: %w: it has no IPv6 address to map %s to; attach an IPv4 address", ref, cluster.ErrConflict, row.Address)
	case instance.Retired:
		return fmt.Errorf("instance %q: %w: it is about to be deleted; attach it to %s, which has taken over", ref, cluster.ErrConflict, state.InstanceName(tx, instance.Replacement))
	}
	if len(externalAddresses(tx, instance.ID)) >= cluster.MaxExternalIPsPerInstance {
		return fmt.Errorf("instance %q: %w: it has %d external IPs, which is the limit; detach one, or attach this one to another instance",
			ref, cluster.ErrTooLarge, cluster.MaxExternalIPsPerInstance)
	}
	row.Instance, row.Subnet, row.State, row.Reason = instance.ID, instance.Subnet, cluster.ExternalMapping, ""
	return state.SerializeTenant(tx, row.Tenant)
}

// AttachExternalIP maps an external IP to an instance or a service. ErrConflict: it is attached, or
// still being detached.
func (c *Controller) AttachExternalIP(ctx context.Context, scope, ref, instance string, match ...Tag) (ExternalIP, error) {
	if err := c.unfoldTarget(ctx, scope, instance); err != nil {
		return ExternalIP{}, err
	}
	return c.changeExternalIP(ctx, scope, ref, match, func(tx store.Tx, row *cluster.ExternalIP) error {
		switch {
		case row.Attached():
			return fmt.Errorf("%w: it is attached to %s; detach it first", cluster.ErrConflict, state.ExternalIPTarget(tx, *row))
		case row.State == cluster.ExternalUnmapping:
			return fmt.Errorf("%w: it is still being detached; try again in a moment", cluster.ErrConflict)
		}
		return attach(tx, scope, instance, row)
	})
}

// DetachExternalIP detaches an external IP; the tenant keeps it. ErrConflict: it is not attached.
func (c *Controller) DetachExternalIP(ctx context.Context, scope, ref string, match ...Tag) (ExternalIP, error) {
	return c.changeExternalIP(ctx, scope, ref, match, func(tx store.Tx, row *cluster.ExternalIP) error {
		if row.State == cluster.ExternalReserved {
			return fmt.Errorf("%w: it is not attached", cluster.ErrConflict)
		}
		if state.MovesOn(tx, *row) {
			row.Instance = "" // it does not move on to the replacement
		}
		row.State, row.Reason = cluster.ExternalUnmapping, ""
		return nil
	})
}

// DeleteExternalIP gives an external IP back to its pool. ErrConflict: it is attached.
func (c *Controller) DeleteExternalIP(ctx context.Context, scope, ref string, match ...Tag) error {
	return c.update(ctx, func(tx store.Tx) error {
		row, err := findExternalIP(tx, scope, ref, match...)
		if err != nil {
			return err
		}
		switch {
		case row.Attached():
			return fmt.Errorf("external IP %s: %w: it is attached to %s; detach it first", ref, cluster.ErrConflict, state.ExternalIPTarget(tx, row))
		case row.State == cluster.ExternalUnmapping:
			return fmt.Errorf("external IP %s: %w: it is still being detached; try again in a moment", ref, cluster.ErrConflict)
		}
		pool, err := state.Pools.Get(tx, row.Pool)
		if err != nil {
			return err
		}
		pool.Lent--
		return errors.Join(state.Pools.Put(tx, pool), state.ExternalIPs.Remove(tx, row))
	})
}

// ExternalIPs lists the external IPs of a scope, in order of addresses as text.
func (c *Controller) ExternalIPs(ctx context.Context, scope string, p Page) ([]ExternalIP, string, error) {
	return listed(ctx, c, p, func(e ExternalIP) string { return e.Address.String() }, func(r store.Reader) (list []ExternalIP) {
		for row := range state.ExternalIPs.List(r, scope) {
			list = append(list, describeExternalIP(r, row))
		}
		return list
	})
}

// ExternalIP looks an external IP up by its address.
func (c *Controller) ExternalIP(ctx context.Context, scope, ref string) (ExternalIP, error) {
	return read(ctx, c, func(r store.Reader) (ExternalIP, error) {
		row, err := findExternalIP(r, scope, ref)
		return describeExternalIP(r, row), err
	})
}

// ExternalAddresses are the external IPs that are attached to an instance.
func (c *Controller) ExternalAddresses(instance string) []netip.Addr {
	return externalAddresses(c.store.Latest(), instance)
}

func findExternalIP(r store.Reader, scope, ref string, match ...Tag) (cluster.ExternalIP, error) {
	address, err := netip.ParseAddr(ref)
	if err != nil {
		return cluster.ExternalIP{}, fmt.Errorf("external IP %q: %w: name it by its address", ref, cluster.ErrInvalid)
	}
	return findOwn(r, state.ExternalIPs, scope, address.String(), match...)
}

func (c *Controller) changeExternalIP(ctx context.Context, scope, ref string, match []Tag, change func(store.Tx, *cluster.ExternalIP) error) (changed ExternalIP, err error) {
	err = c.update(ctx, func(tx store.Tx) error {
		row, err := findExternalIP(tx, scope, ref, match...)
		if err != nil {
			return err
		}
		if err := change(tx, &row); err != nil {
			return fmt.Errorf("external IP %s: %w", ref, err)
		}
		changed = describeExternalIP(tx, row)
		return state.ExternalIPs.Put(tx, row)
	})
	return changed, err
}

func describeExternalIP(r store.Reader, row cluster.ExternalIP) ExternalIP {
	described := ExternalIP{ExternalIP: row}
	if pool, err := state.Pools.Get(r, row.Pool); err == nil {
		described.PoolName = pool.Name
	}
	if instance, err := state.Instances.Get(r, row.Instance); err == nil && row.Instance != "" {
		described.InstanceName = instance.Name
		described.Internal = state.AddressFor(row.Address, instance.Addresses)
	}
	if service, err := state.Services.Get(r, row.Service); err == nil && row.Service != "" {
		described.ServiceName, described.Internal = service.Name, service.Address
	}
	return described
}

// externalAddresses are the external IPs that are attached to an instance, in order.
func externalAddresses(r store.Reader, instance string) []netip.Addr {
	return attachedAddresses(state.ExternalIPs.By(r, state.ByInstance, instance))
}

// serviceAddresses are the external IPs that are attached to a service, in order.
func serviceAddresses(r store.Reader, service string) []netip.Addr {
	return attachedAddresses(state.ExternalIPs.By(r, state.ByService, service))
}

func attachedAddresses(rows iter.Seq[cluster.ExternalIP]) (addresses []netip.Addr) {
	for e := range rows {
		if e.Attached() {
			addresses = append(addresses, e.Address)
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return addresses
}
