package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/cnci"
	"github.com/ciaocloud/ciao/cluster/launcher"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// returnLimit is how long a CNCI may take to serve again. Its agent restarts at once, and knows
// from its disk what to do.
const returnLimit = 90 * time.Second

// cnciReturns ends everything that runs in blue's CNCI and drops its rules, as a restart of
// a machine would. The CNCI must serve again by itself.
func (p *proof) cnciReturns(ctx context.Context) error {
	one, err := p.cnci(ctx)
	if err != nil {
		return err
	}
	if err := p.killCNCI(ctx, one); err != nil {
		return err
	}
	ways := []func(context.Context) error{p.cnciServes}
	for _, e := range p.lent {
		ways = append(ways, func(ctx context.Context) error { return p.answers(ctx, e) })
	}
	if len(p.machines) > 0 {
		ways = append(ways, func(ctx context.Context) error { return p.loginFromOutside(ctx, p.machines[1]) })
	}
	err = forEach(ctx, ways, func(ctx context.Context, way func(context.Context) error) error {
		return p.until(ctx, returnLimit, way)
	})
	if err != nil {
		return fmt.Errorf("blue's CNCI was killed, and does not serve as before: %w", err)
	}
	return nil
}

// cnci is the CNCI of blue's subnet.
func (p *proof) cnci(ctx context.Context) (api.CNCI, error) {
	all, err := p.blue.CNCIs(ctx)
	if err == nil && len(all) != 1 {
		err = fmt.Errorf("%w: blue has %d CNCIs, not one", cluster.ErrConflict, len(all))
	}
	if err != nil {
		return api.CNCI{}, err
	}
	return all[0], nil
}

// killCNCI freezes what runs in a CNCI, drops the CNCI's rules, and then kills, so that
// nothing makes the rules again.
func (p *proof) killCNCI(ctx context.Context, one api.CNCI) error {
	spaces := spacesOf(one.Node)
	if err := spaces.Signal(one.ID, unix.SIGSTOP); err != nil {
		return err
	}
	err := dropRules(spaces.Path(one.ID))
	if err == nil && p.answers(ctx, p.lent[0]) == nil {
		err = fmt.Errorf("%w: %s answers, although the CNCI has no rules any more", cluster.ErrConflict, p.lent[0].address)
	}
	return errors.Join(err, spaces.Signal(one.ID, unix.SIGKILL))
}

// dropRules removes the tables of a CNCI, which must have some.
func dropRules(path string) error {
	namespace, err := netns.Open(path)
	if err != nil {
		return err
	}
	defer namespace.Close()
	return onTables(namespace, func(tables *firewall.Tables) error {
		have, err := tables.Read(network.TableName)
		if err == nil && len(have) == 0 {
			err = fmt.Errorf("%w: no rules in %s", cluster.ErrNotFound, path)
		}
		if err != nil {
			return err
		}
		var changes []network.TableChange
		for id := range have {
			changes = append(changes, network.TableChange{Table: network.Table{ID: id}, Remove: true})
		}
		return tables.Change(changes)
	})
}

// lease has a container ask for an address, and print what it is lent: its own is not changed.
const lease = `printf '#!/bin/sh\n[ "$1" = bound ] && echo $ip; exit 0\n' >/tmp/lease && chmod +x /tmp/lease && udhcpc -f -n -q -t 3 -T 1 -i eth0 -s /tmp/lease 2>/dev/null`

// cnciServes asks the CNCI for a name and for the address of a container.
func (p *proof) cnciServes(ctx context.Context) error {
	from, other := p.blues[0], p.blues[1]
	return p.probe.judge(ctx, from,
		works("%s nslookup %s %s | grep -wF %s", p.probe.within(2*time.Second), other.Name, subnet(from.Addresses[0]).Addr().Next(), other.Addresses[0]),
		works("{ %s; } | grep -xF %s", lease, from.Addresses[0]))
}

// detachFails breaks the disk of the agent of blue's CNCI. Then an external IP cannot be detached:
// the cluster must say so, and the instance stays reachable. When the disk works again, the cluster
// must detach the address by itself.
func (p *proof) detachFails(ctx context.Context, e external) error {
	one, err := p.cnci(ctx)
	if err != nil {
		return err
	}
	clear, err := p.obstruct(ctx, one)
	if err != nil {
		return err
	}
	if err := errors.Join(p.detachIsToldToFail(ctx, e), clear()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, p.setup.scaled(returnLimit))
	defer cancel()
	_, err = p.blue.AwaitExternalIP(ctx, e.address.String(), cluster.ExternalReserved)
	return err
}

func (p *proof) detachIsToldToFail(ctx context.Context, e external) error {
	if _, err := p.blue.DetachExternalIP(ctx, e.address.String()); err != nil {
		return err
	}
	err := p.until(ctx, returnLimit, func(ctx context.Context) error {
		count, err := reasons(ctx, p.blue, client.EventFilter{})
		if err == nil && count["UnmappingFailed"] != 1 {
			err = fmt.Errorf("%w: %s cannot be detached, and %d events tell of it, not one", cluster.ErrConflict, e.address, count["UnmappingFailed"])
		}
		return err
	})
	if err != nil {
		return err
	}
	found, err := p.blue.ExternalIP(ctx, e.address.String())
	if err != nil {
		return err
	}
	if found.State != cluster.ExternalUnmapping || !strings.Contains(found.Reason, cnci.NextStateFile) {
		return fmt.Errorf("%w: %s cannot be detached, and is %s: %q", cluster.ErrConflict, e.address, found.State, found.Reason)
	}
	return p.answers(ctx, e)
}

// obstruct puts a directory in the place of the agent's state file, until it is cleared. It goes
// with the CNCI in any case.
func (p *proof) obstruct(ctx context.Context, one api.CNCI) (clear func() error, err error) {
	nodes, err := p.setup.identified()
	if err != nil {
		return nil, err
	}
	n, known := nodes[one.Node]
	if !known {
		return nil, fmt.Errorf("%w: blue's CNCI is on node %s, which is not of this machine", cluster.ErrNotFound, one.Node)
	}
	obstacle := filepath.Join(launcher.InstancesDirectory(n.directory()), one.ID, "concentrator", cnci.NextStateFile)
	put := func(context.Context) error { return os.Mkdir(obstacle, 0o700) }
	if err := p.until(ctx, returnLimit, put); err != nil { // it waits for a write that is under way
		return nil, fmt.Errorf("obstruct the agent of CNCI %s: %w", one.ID, err)
	}
	return func() error {
		if err := os.Remove(obstacle); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("clear the way of the agent of CNCI %s: %w", one.ID, err)
		}
		return nil
	}, nil
}
