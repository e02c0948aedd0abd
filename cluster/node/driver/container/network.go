package container

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
)

// spareNetworks is how many unused networks are kept, because the engine takes about 30 ms to make
// one.
const spareNetworks = 32

// networks records the node's networks in the engine, and which instance has which. Each container
// that is not hooked (hooked.go) has its own: an engine miscounts the endpoints of a network when
// several containers come and go there together (moby/moby#42119). The record may be outdated; a
// start that fails for that reason reads it again.
type networks struct {
	turn chan struct{} // held by whoever reads the networks or makes one

	mu sync.Mutex
	// the record was read from the engine at least once
	looked  bool
	doubts  int               // counts the times that the record turned out wrong
	of      map[string]string // the network of each instance, by id
	spare   []string
	withDNS map[string]bool // those that were made for docker_dns
}

func newNetworks() networks {
	return networks{turn: make(chan struct{}, 1), of: map[string]string{}, withDNS: map[string]bool{}}
}

// take returns the instance's network, or assigns it a spare one of its kind. Without ok the engine
// has to be asked.
func (n *networks) take(instance string, withDNS bool) (id string, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	at := slices.IndexFunc(n.spare, func(id string) bool { return n.withDNS[id] == withDNS })
	if id, ok = n.of[instance]; ok || !n.looked || at < 0 {
		return id, ok
	}
	id = n.spare[at]
	n.spare = slices.Delete(n.spare, at, at+1)
	n.of[instance] = id
	return id, true
}

// add records a new network.
func (n *networks) add(id string, withDNS bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.spare, n.withDNS[id] = append(n.spare, id), withDNS
}

// assign records that an instance has a network.
func (n *networks) assign(instance, id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.of[instance] = id
}

// release takes back the instance's network and returns the spare ones beyond the limit.
func (n *networks) release(instance string) (surplus []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if id, ok := n.of[instance]; ok {
		delete(n.of, instance)
		if !n.used(id) {
			n.spare = append(n.spare, id)
		}
	}
	if more := len(n.spare) - spareNetworks; more > 0 {
		surplus, n.spare = slices.Clone(n.spare[:more]), n.spare[more:]
	}
	for _, id := range surplus {
		delete(n.withDNS, id)
	}
	return surplus
}

// used says whether any instance has a network, by its id. The caller holds the lock. Several
// instances may share one that an earlier version made for a whole subnet.
func (n *networks) used(id string) bool {
	for _, other := range n.of {
		if other == id {
			return true
		}
	}
	return false
}

// replace takes over the engine's list, if it was read after the given number of doubts. An
// instance whose network still exists keeps it, because its container may just be being created.
func (n *networks) replace(there []string, of map[string]string, withDNS map[string]bool, doubts int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for instance, id := range n.of {
		if _, ok := of[instance]; !ok && slices.Contains(there, id) {
			of[instance] = id
		}
	}
	n.of, n.withDNS, n.looked = of, withDNS, n.doubts == doubts
	n.spare = slices.DeleteFunc(there, n.used)
}

// invalidate makes the next use read the networks again. If an instance is named, its recorded
// network seems wrong.
func (n *networks) invalidate(instance string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.looked, n.spare = false, nil
	n.doubts++
	delete(n.of, instance)
}

func (n *networks) known() (looked bool, doubts int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.looked, n.doubts
}

// network returns the id of the instance's network, and makes one if none is spare.
func (d *Driver) network(ctx context.Context, instance string, withDNS bool) (string, error) {
	for {
		if id, ok := d.networks.take(instance, withDNS); ok {
			return id, nil
		}
		pass, err := d.networksTurn(ctx)
		if err != nil {
			return "", err
		}
		if id, ok := d.networks.take(instance, withDNS); ok {
			pass()
			return id, nil
		}
		if err := d.addNetwork(ctx, withDNS, pass); err != nil {
			return "", classify("make a network", err)
		}
	}
}

// networkAgain returns the id of the network of an existing container whose former one may be gone.
// Docker 26 starts a container only if there is a network with the id that it was created with. One
// with that name will do, too.
func (d *Driver) networkAgain(ctx context.Context, instance string, found container.InspectResponse) (string, error) {
	d.networks.invalidate(instance)
	lost := string(found.HostConfig.NetworkMode)
	inspect, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	if has, err := d.engine().NetworkInspect(inspect, lost, network.InspectOptions{}); !cerrdefs.IsNotFound(err) {
		return d.network(ctx, instance, strings.HasSuffix(has.Name, dnsSuffix))
	}
	pass, err := d.networksTurn(ctx)
	if err != nil {
		return "", err
	}
	defer pass()
	id, err := d.makeNetwork(ctx, lost)
	if err != nil {
		d.networks.invalidate("")
		return "", classify("make the network of an instance again", err)
	}
	d.networks.assign(instance, id)
	return id, nil
}

// addNetwork makes a network and then passes on the turn. The engine finishes the call even if the
// caller leaves, so the network is there for the next one.
func (d *Driver) addNetwork(ctx context.Context, withDNS bool, pass func()) error {
	result := make(chan error, 1)
	d.owned.Go(func() {
		defer pass()
		id, err := d.makeNetwork(d.life, d.networkNames(withDNS)...)
		if err != nil {
			d.networks.invalidate("")
		} else {
			d.networks.add(id, withDNS)
		}
		result <- err
	})
	return await(ctx, result)
}

// networksTurn waits for the exclusive right to read or make networks. An engine that makes two
// networks at once leaves firewall rules behind.
func (d *Driver) networksTurn(ctx context.Context) (pass func(), err error) {
	select {
	case d.networks.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, classify("wait for other networks to be made", ctx.Err())
	}
	pass = func() { <-d.networks.turn }
	if looked, _ := d.networks.known(); looked {
		return pass, nil
	}
	if err := d.lookAtNetworks(ctx); err != nil {
		pass()
		return nil, err
	}
	return pass, nil
}

func (d *Driver) lookAtNetworks(ctx context.Context) error {
	_, doubts := d.networks.known()
	containers, err := d.containers(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	found, err := d.engine().NetworkList(ctx, network.ListOptions{Filters: d.mine()})
	if err != nil {
		return classify("list the networks of this node", err)
	}
	there, of, withDNS := make([]string, 0, len(found)), map[string]string{}, map[string]bool{}
	for _, one := range found {
		there, withDNS[one.ID] = append(there, one.ID), strings.HasSuffix(one.Name, dnsSuffix)
		for _, owner := range containers {
			if isOn(owner, one) {
				of[owner.Labels[LabelInstance]] = one.ID
			}
		}
	}
	d.networks.replace(there, of, withDNS, doubts)
	return nil
}

// isOn says whether a container has a network, or would get it at its start. Before the first start
// the engine only knows what the container was created with.
func isOn(owner container.Summary, on network.Summary) bool {
	if mode := owner.HostConfig.NetworkMode; mode == on.ID || mode == on.Name {
		return true
	}
	if owner.NetworkSettings == nil {
		return false
	}
	for name, endpoint := range owner.NetworkSettings.Networks {
		if name == on.Name || name == on.ID || endpoint != nil && endpoint.NetworkID == on.ID {
			return true
		}
	}
	return false
}

// dnsSuffix ends the name of a network whose container gets the engine's resolver in any case.
const dnsSuffix = "-dns"

// networkNames are names for a new network, in order of preference.
//
// In a network that it considers user-defined, the engine starts a DNS resolver for each container,
// with a process and a dozen firewall rules. That takes a quarter of a start's time, and the CNCI
// already resolves names. The engine does not do that for networks whose name begins with
// "container:". If an engine refuses such a name, the plain one works as well, only slower.
func (d *Driver) networkNames(withDNS bool) []string {
	plain := netplugin.Name(d.config.Cluster, d.config.Node) + "-" + strings.ToLower(rand.Text()[:12])
	if withDNS {
		return []string{plain + dnsSuffix}
	}
	return []string{"container:" + plain, plain}
}

func (d *Driver) makeNetwork(ctx context.Context, names ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	options := network.CreateOptions{
		Driver: netplugin.Name(d.config.Cluster, d.config.Node),
		Scope:  "local",
		IPAM:   &network.IPAM{Driver: "null"},
		Labels: map[string]string{LabelCluster: d.config.Cluster, LabelNode: d.config.Node},
	}
	unlock, err := lockDirectory(ctx, netplugin.DefaultDirectory)
	if err != nil {
		return "", err
	}
	defer unlock()
	var made network.CreateResponse
	for _, name := range names {
		made, err = d.engine().NetworkCreate(ctx, name, options)
		// The newest engines answer 403 to a name that they have reserved.
		if !cerrdefs.IsInvalidArgument(err) && !cerrdefs.IsPermissionDenied(err) {
			break
		}
	}
	return made.ID, err
}

// reconnect replaces a network that is gone for good. The engine accepts a create with a network
// that was just removed. The new endpoint comes first, because a container without any would start
// as well.
func (d *Driver) reconnect(ctx context.Context, found container.InspectResponse, to string) error {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	for lost, endpoint := range found.NetworkSettings.Networks {
		if _, err := d.engine().NetworkInspect(ctx, lost, network.InspectOptions{}); !cerrdefs.IsNotFound(err) {
			continue
		}
		err := d.engine().NetworkConnect(ctx, to, found.ID, &network.EndpointSettings{DriverOpts: endpoint.DriverOpts})
		if err != nil && !inUse(err) { // it may be connected from an earlier attempt
			return err
		}
		if err := d.engine().NetworkDisconnect(ctx, lost, found.ID, true); err != nil && !cerrdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// lockDirectory does for all drivers of the machine what networksTurn does for one, because the
// engine changes its firewall rules without a lock of its own. If the directory does not exist, the
// engine is on another machine.
func lockDirectory(ctx context.Context, directory string) (unlock func(), err error) {
	lock := flock.New(directory, flock.SetFlag(os.O_RDONLY))
	if _, err := lock.TryLockContext(ctx, lockAgain); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("wait for other nodes to create their networks: %w: %w", cluster.ErrUnavailable, err)
	}
	return func() { lock.Close() }, nil
}

// lockAgain is how often the lock is tried while another driver has it.
const lockAgain = 5 * time.Millisecond

// releaseNetwork keeps the network of a removed container for the next one, within bounds.
func (d *Driver) releaseNetwork(ctx context.Context, instance string) error {
	if looked, _ := d.networks.known(); !looked {
		pass, err := d.networksTurn(ctx)
		if err != nil {
			return err
		}
		pass()
	}
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	for _, id := range d.networks.release(instance) {
		err := d.engine().NetworkRemove(ctx, id)
		if err == nil || cerrdefs.IsNotFound(err) {
			continue
		}
		d.networks.invalidate("") // so that the remaining ones are found again
		if !inUse(err) {
			return classify("cannot remove an unused network; retrying later", err)
		}
	}
	return nil
}

// inUse says whether the engine refused because a container is, or seems to be, on a network.
func inUse(err error) bool { return cerrdefs.IsPermissionDenied(err) || cerrdefs.IsConflict(err) }
