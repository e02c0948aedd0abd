package launcher

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
)

// knownSubnet is a subnet whose paths the node has.
type knownSubnet struct {
	paths  payload.SubnetPaths
	wanted network.Subnet // for the kernel
}

func newKnownSubnet(paths payload.SubnetPaths) knownSubnet {
	wanted := network.Subnet{
		ID: paths.ID, Tenant: paths.Tenant, Key: paths.Key, Prefix: paths.Prefix, Gateway: paths.Gateway,
		Prefix6: paths.Prefix6, Gateway6: paths.Gateway6,
		Neighbours: paths.Neighbours, // shared with paths; do not modify
		Policy:     paths.Policy.Unpack(),
	}
	for _, neighbour := range paths.Neighbours {
		if at, known := slices.BinarySearchFunc(wanted.Peers, neighbour.Node, netip.Addr.Compare); !known {
			wanted.Peers = slices.Insert(wanted.Peers, at, neighbour.Node)
		}
	}
	return knownSubnet{paths, wanted}
}

// readSubnets reads the paths that the previous launcher saved. The controller sends again what a
// power loss damaged.
func readSubnets(file string, logger *slog.Logger) (map[string]knownSubnet, error) {
	all := map[string]knownSubnet{}
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return all, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the paths of subnets: %w", err)
	}
	paths := map[string]payload.SubnetPaths{}
	if err := json.Unmarshal(data, &paths); err != nil {
		logger.Warn("the saved paths of subnets are damaged; the controller sends them again", "file", file, "error", err)
	}
	for id, one := range paths {
		all[id] = newKnownSubnet(one)
	}
	return all, nil
}

// update takes new paths of subnets and applies what changed. It returns the subnets of which an
// earlier version is missing, and leaves those as they are: the controller has to send them in
// full.
func (f *fabric) update(all []payload.SubnetPaths) (missed []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	changed, first := false, false
	for _, news := range all {
		before, known := f.subnets[news.ID]
		after, follows := before.paths.Follow(news)
		if !follows {
			missed = append(missed, news.ID)
			continue
		}
		if before.paths.Version == after.Version && (news.Since != 0 || before.paths.Same(after)) {
			continue
		}
		f.subnets[news.ID] = newKnownSubnet(after)
		changed, first = true, first || !known
		if !before.paths.Policy.Equal(after.Policy) {
			f.unsavedPolicies[news.ID] = true
		}
	}
	if !changed {
		return missed
	}
	f.drop(all)
	f.wakeUp()
	f.unsaved = true
	// After a crash, a port whose subnet is unknown would be useless, and one with an older policy
	// could be open.
	if first || len(f.unsavedPolicies) > 0 {
		f.save(true)
	} else {
		signal(f.changed)
	}
	return missed
}

// saveInterval is how long changes of known subnets are collected before they are saved. If a crash
// loses some, the controller sends them again.
const saveInterval = time.Second

// keep saves changes until ctx ends.
func (f *fabric) keep(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.changed:
		}
		select {
		case <-ctx.Done():
		case <-time.After(saveInterval):
		}
		f.mu.Lock()
		f.save(false)
		f.mu.Unlock()
	}
}

// save writes the paths unless the disk has them already. f.mu is held.
func (f *fabric) save(durable bool) {
	if !f.unsaved {
		return
	}
	paths := make(map[string]payload.SubnetPaths, len(f.subnets))
	for id, one := range f.subnets {
		paths[id] = one.paths
	}
	data, err := json.Marshal(paths)
	if err == nil {
		err = writeFile(f.file, data, durable || len(f.unsavedPolicies) > 0)
	}
	if err != nil {
		f.logger.Error("cannot save the paths of subnets; if this launcher restarts while the controller is down, its instances have no network until it is back", "error", err)
		return
	}
	f.unsaved = false
	clear(f.unsavedPolicies)
}

// maxIdlePaths bounds how many subnets without a port are kept.
const maxIdlePaths = 1024

// drop forgets subnets without a port when there are too many. The newest are kept, because they
// are about to get one.
func (f *fabric) drop(newest []payload.SubnetPaths) {
	if len(f.subnets) <= maxIdlePaths+len(f.ports)+len(f.ingress.ports) {
		return
	}
	used := map[string]bool{}
	for _, paths := range newest {
		used[paths.ID] = true
	}
	for _, port := range f.allPorts() {
		used[port.Subnet] = true
	}
	maps.DeleteFunc(f.subnets, func(id string, _ knownSubnet) bool { return !used[id] })
}

// lookup returns the paths of a subnet and the facts of the node.
func (f *fabric) lookup(subnet string) (payload.SubnetPaths, network.NodeFacts) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.subnets[subnet].paths, f.facts
}

// ready returns the facts of the node's network. If it has not been applied yet, it says why: a
// problem if that failed, otherwise a plain reason.
func (f *fabric) ready() (facts network.NodeFacts, problem, otherwise string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.applied:
	case f.problem == "":
		otherwise = "the node's network is being set up"
	default:
		problem = "the node's network cannot be set up: " + f.problem
	}
	return f.facts, problem, otherwise
}
