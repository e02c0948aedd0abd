package singlevm

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// The pools of external IPs that setup makes, one of each family: addresses of the underlay outside
// the range of its DHCP server, and none that a machine makes itself of what the router advertises.
const (
	PoolName   = "lab"
	poolRange  = "198.51.100.16/28"
	poolName6  = "lab6"
	poolRange6 = "fd6a:90c4:1be7::100/120"
)

// makePools makes the pools, unless they are there, or the operator has removed the first and made
// others.
func makePools(ctx context.Context, operator *client.Client) error {
	present, err := operator.Pools(ctx)
	if err != nil {
		return err
	}
	is := func(name string) bool {
		return slices.ContainsFunc(present, func(p api.Pool) bool { return p.Name == name })
	}
	wanted := []api.CreatePool{{Name: PoolName, Addresses: []string{poolRange}}, {Name: poolName6, Addresses: []string{poolRange6}}}
	for _, pool := range wanted {
		if is(pool.Name) || len(present) > 0 && !is(PoolName) {
			continue
		}
		if _, err := operator.CreatePool(ctx, pool); err != nil {
			return fmt.Errorf("create pool %s: %w", pool.Name, err)
		}
	}
	return nil
}
