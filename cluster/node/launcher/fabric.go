package launcher

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
)

// fabric combines the ports of the node's instances and the paths of their subnets into the wanted
// state of the node's network. One goroutine applies it. A caller waits for the first Apply that
// began after its change, so that many changes share one.
type fabric struct {
	network network.NodeNetwork
	file    string // of the subnets' paths
	timeout time.Duration
	overdue error // the cause of that timeout
	logger  *slog.Logger
	wake    chan struct{} // signals that there is something to apply
	changed chan struct{} // signals that there is something to save
	working chan struct{} // closed after the first Apply without an error

	mu        sync.Mutex
	ports     []network.Port         // sorted by instance ID
	subnets   map[string]knownSubnet // by id
	ingress   ingressPorts
	encrypted bool // see network.Node
	unsaved   bool // memory is newer than the disk
	waiters   []chan<- error
	applyOutcome
	unsavedPolicies map[string]bool // subnets whose security groups are newer than the disk

	condition *network.Condition // nil before Config.Watch has told one
}

func newFabric(n network.NodeNetwork, file string, timeout time.Duration, logger *slog.Logger) (*fabric, error) {
	f := &fabric{
		network: n, file: file, timeout: timeout, logger: logger, wake: make(chan struct{}, 1), changed: make(chan struct{}, 1),
		working: make(chan struct{}), unsavedPolicies: map[string]bool{},
		overdue: fmt.Errorf("%w: the network was not ready after %s", cluster.ErrTimeout, timeout),
	}
	var err error
	f.subnets, err = readSubnets(file, logger)
	return f, err
}

// run applies the wanted state after each change and again after a failure, until ctx ends. It
// calls changed after each Apply whose outcome differs from the previous one.
func (f *fabric) run(ctx context.Context, changed func()) {
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
		case <-again.C:
		}
		before := f.outcome()
		if err := f.apply(ctx); err != nil && ctx.Err() == nil {
			f.logger.Warn("cannot apply the network; retrying", "error", err)
			again.Reset(time.Second)
		}
		if f.outcome() != before {
			changed()
		}
	}
}

// applyOutcome is what the node's status depends on.
type applyOutcome struct {
	facts   network.NodeFacts
	applied bool   // at least once without an error
	problem string // of the first failed Apply, until one succeeds
}

func (f *fabric) outcome() applyOutcome {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.applyOutcome
}

func (f *fabric) apply(ctx context.Context) error {
	f.mu.Lock()
	waiters := f.waiters
	f.waiters = nil
	wanted := f.wanted()
	f.mu.Unlock()

	limited, cancel := context.WithTimeoutCause(ctx, f.timeout, f.overdue)
	facts, err := f.network.Apply(limited, wanted)
	cancel()
	f.mu.Lock()
	if err == nil {
		if !f.applied {
			close(f.working)
		}
		f.facts, f.applied, f.problem = facts, true, ""
	} else if f.problem == "" { // each new text would be reported
		f.problem = bounded(err.Error())
	}
	f.mu.Unlock()
	for _, waiter := range waiters {
		waiter <- err
	}
	return err
}

// wanted is the whole wanted state. It has only the subnets that have a port.
func (f *fabric) wanted() network.Node {
	node := network.Node{Ports: slices.Grow([]network.Port(nil), len(f.ports)), Ingress: f.ingress.enabled, Encrypted: f.encrypted}
	var subnets []string
	for _, port := range f.allPorts() {
		if _, known := f.subnets[port.Subnet]; !known && (port.Kind == network.Gateway || port.Ingress) {
			continue // a new ingress link, or a CNCI of the first release; the controller sends the paths
		}
		node.Ports = append(node.Ports, port)
		if at, found := slices.BinarySearch(subnets, port.Subnet); !found {
			subnets = slices.Insert(subnets, at, port.Subnet)
		}
	}
	for _, id := range subnets {
		node.Subnets = append(node.Subnets, f.subnets[id].wanted)
	}
	return node
}

// findPort returns the index of an instance's port, or where to insert it. f.mu is held.
func (f *fabric) findPort(instance string) (at int, found bool) {
	return slices.BinarySearchFunc(f.ports, instance, func(p network.Port, id string) int { return strings.Compare(p.Instance, id) })
}

// setPort adds or replaces an instance's port. f.mu is held.
func (f *fabric) setPort(port network.Port) {
	if at, found := f.findPort(port.Instance); found {
		f.ports[at] = port
	} else {
		f.ports = slices.Insert(f.ports, at, port)
	}
}

// adopt adds the port of an instance that was there before the launcher, without applying anything.
func (f *fabric) adopt(port network.Port) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setPort(port)
}

// connect makes an instance's port and returns the facts of the node's network.
func (f *fabric) connect(ctx context.Context, port network.Port) (network.NodeFacts, error) {
	f.mu.Lock()
	if _, known := f.subnets[port.Subnet]; !known {
		f.mu.Unlock()
		return network.NodeFacts{}, fmt.Errorf("%w: the node does not know subnet %s yet; the controller sends its paths", cluster.ErrUnavailable, port.Subnet)
	}
	if err := f.checkGroups(port); err != nil {
		f.mu.Unlock()
		return network.NodeFacts{}, err
	}
	f.setPort(port)
	f.mu.Unlock()
	err := f.converge(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.facts, err
}

// disconnect removes an instance's port, and its subnet with the last port.
func (f *fabric) disconnect(ctx context.Context, instance string) error {
	if !f.removePort(instance) {
		return nil
	}
	return f.converge(ctx)
}

// removePort takes an instance's port out of the next Apply, and reports whether it had one.
func (f *fabric) removePort(instance string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	at, found := f.findPort(instance)
	if found {
		f.ports = slices.Delete(f.ports, at, at+1)
	}
	return found
}

// converge waits for an Apply that begins after this call.
func (f *fabric) converge(ctx context.Context) error {
	done := make(chan error, 1)
	f.mu.Lock()
	f.waiters = append(f.waiters, done)
	f.mu.Unlock()
	f.wakeUp()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (f *fabric) wakeUp() {
	signal(f.wake)
}

// signal leaves a token in a channel of one, unless it has one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
