package kernel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// NodeConfig configures the network of a node.
type NodeConfig struct {
	Cluster string
	Node    string // id of the node
	// link to the underlay in the host's namespace: a bridge such as ciao_br, or a physical NIC
	Parent string

	// Machine says that the node is the machine: it uses the address that Parent has. Otherwise it
	// has a macvlan on Parent, with an address of its own.
	Machine bool

	// underlay address of the node; zero: the first of Parent, or from the underlay's DHCP server
	Address netip.Prefix

	// Public is the address that 1:1 NAT translates to Address; zero is none. It needs [Node.Mesh].
	Public netip.Addr

	MTU int // of the underlay, on all machines; zero is that of Parent

	Host string // path of the namespace that has Parent; empty is the process's own
	// path of the namespace in which the engine looks for its ends of ports; empty is the process's
	// own
	Engine string

	// Control are the addresses that Dial can reach. The node drops what others on the underlay
	// send to it.
	Control []netip.AddrPort
	// MovePort is the port for Listen. Dial also reaches it on other nodes.
	MovePort uint16

	// Remove does not release the lease, because the underlay and its DHCP server are removed as
	// well
	Final bool

	Log *slog.Logger
}

// Node is the network of one node: a namespace with bridges, VXLAN devices and ports, and a macvlan
// on the underlay unless the node uses the machine's own address.
type Node struct {
	config NodeConfig
	gate   chan struct{} // holds one token; guards the fields below and orders calls
	opened *openedNode
	last   *network.Node     // the last wanted state
	facts  network.NodeFacts // that go with it

	ingress sync.Mutex // held while the proxy's namespace is made or removed

	// what echoes need, so that they do not wait for the gate
	tunnels struct {
		sync.Mutex
		facts  network.NodeFacts
		source netip.Addr    // see network.Site.Source
		wanted *network.Node // nil once peers has its peers
		peers  []netip.Addr
	}
}

// openedNode is a namespace in use.
type openedNode struct {
	namespace *os.File
	engine    *os.File
	space     *space
	place     place
	converger *network.Converger
}

// NewNode does not touch the kernel; Apply and Remove do. Run must run beside it.
func NewNode(config NodeConfig) *Node {
	config.Log = cmp.Or(config.Log, slog.New(slog.DiscardHandler))
	return &Node{config: config, gate: make(chan struct{}, 1)}
}

// Namespace is the path of the node's network namespace, which exists after the first Apply.
func (n *Node) Namespace() string {
	return netns.Path(network.NodeNamespace(n.config.Cluster, n.config.Node))
}

// Apply implements network.NodeNetwork.
func (n *Node) Apply(ctx context.Context, wanted network.Node) (network.NodeFacts, error) {
	facts, wait, err := n.start(ctx, &wanted)
	if err == nil {
		err = wait(ctx)
	}
	return facts, cluster.Wrap(err, "network of node %s", n.config.Node)
}

// start makes the namespace if necessary, and joins a pass. nil repeats the last wanted state.
func (n *Node) start(ctx context.Context, wanted *network.Node) (facts network.NodeFacts, wait func(context.Context) error, err error) {
	if err := enter(ctx, n.gate); err != nil {
		return facts, nil, err
	}
	defer leave(n.gate)
	if wanted == nil || (n.last != nil && wanted.Revision < n.last.Revision) {
		wanted = n.last
	}
	if wanted == nil {
		return facts, func(context.Context) error { return nil }, nil
	}
	opened, err := n.open()
	if err != nil {
		return facts, nil, err
	}
	prefix, mtu, err := opened.place.ready(ctx)
	if err != nil {
		return facts, nil, err
	}
	mtu = cmp.Or(n.config.MTU, mtu)
	site := network.Site{Cluster: n.config.Cluster, Underlay: prefix, Public: n.config.Public, MTU: mtu, Control: n.config.Control, MovePort: n.config.MovePort, Machine: n.config.Machine}
	image, err := network.DesiredNodeState(site, *wanted)
	if err != nil {
		return facts, nil, err
	}
	n.last, n.facts = wanted, network.NodeFacts{Underlay: site.Address(), MTU: mtu - network.Overhead}
	n.tunnels.Lock()
	n.tunnels.facts, n.tunnels.source, n.tunnels.wanted = n.facts, site.Source(), wanted
	n.tunnels.Unlock()
	return n.facts, opened.converger.Start(image), nil
}

// open makes the namespace and its link to the underlay, or finds existing ones. The gate is held.
func (n *Node) open() (*openedNode, error) {
	host, err := netns.Open(n.config.Host)
	if err != nil {
		return nil, err
	}
	defer host.Close()
	if n.opened == nil || !netns.Same(n.opened.namespace, n.Namespace()) {
		n.close()
		if n.opened, err = n.openNamespace(); err != nil {
			return nil, err
		}
	}
	if own, is := n.opened.place.(*underlay); !is || own.complete() {
		return n.opened, nil
	}
	return n.opened, addUnderlay(host, n.opened.namespace, n.config.Parent, network.UnderlayMAC(n.config.Cluster, n.config.Node), n.mark())
}

func (n *Node) openNamespace() (*openedNode, error) {
	namespace, err := markedNamespace(network.NodeNamespace(n.config.Cluster, n.config.Node), n.mark())
	if err != nil {
		return nil, err
	}
	engine, err := netns.Open(n.config.Engine)
	if err != nil {
		return nil, errors.Join(err, namespace.Close())
	}
	space, err := openSpace(namespace, engine)
	if err != nil {
		return nil, errors.Join(err, namespace.Close(), engine.Close())
	}
	space.cnci = NewSpaces(SpacesConfig{Cluster: n.config.Cluster, Node: n.config.Node}).open
	space.ingress = n.Ingress().Namespace
	space.forwarder = n.Ingress().forwarderSpaces().open
	opened := &openedNode{namespace: namespace, engine: engine, space: space, converger: network.NewConverger(space)}
	if !n.config.Machine {
		opened.place = &underlay{namespace: namespace, links: space.links, static: n.config.Address, log: n.config.Log}
		return opened, nil
	}
	n.leaveUnderlay(namespace, space)
	if space.machine, err = openMachine(n.config.Host); err != nil {
		space.close()
		return nil, errors.Join(err, namespace.Close(), engine.Close())
	}
	space.machine.table = network.TunnelTable(n.config.Cluster)
	opened.place = &machineAddress{links: space.machine.links, link: n.config.Parent, wanted: n.config.Address.Addr()}
	return opened, nil
}

// leaveUnderlay removes the macvlan that an earlier version gave the node beside the machine's
// address.
func (n *Node) leaveUnderlay(namespace *os.File, space *space) {
	own := &underlay{namespace: namespace, links: space.links, static: n.config.Address, log: n.config.Log}
	link, err := space.links.LinkByName(network.Underlay)
	if err != nil {
		return
	}
	if err := errors.Join(own.release(context.Background()), space.links.LinkDel(link)); err != nil {
		n.config.Log.Warn("cannot remove the node's former link to the underlay", "err", err)
	}
}

func (n *Node) mark() string { return network.Mark(n.config.Cluster, "node", n.config.Node) }

// close closes the namespace after the last pass.
func (n *Node) close() {
	if n.opened == nil {
		return
	}
	n.opened.converger.Wait()
	n.opened.space.close()
	n.opened.namespace.Close()
	n.opened.engine.Close()
	n.opened = nil
}

// Run renews the lease of the underlay address and repairs what others changed, until ctx ends.
func (n *Node) Run(ctx context.Context) error {
	keepRepaired(ctx, n.renew, n.repair)
	return nil
}

func (n *Node) renew(ctx context.Context) (changed bool) {
	if enter(ctx, n.gate) != nil {
		return false
	}
	defer leave(n.gate)
	return n.opened != nil && n.opened.place.keep(ctx)
}

func (n *Node) repair(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, repairEvery)
	defer cancel()
	n.forget(ctx)
	_, wait, err := n.start(ctx, nil)
	if err == nil {
		err = wait(ctx)
	}
	if err != nil && ctx.Err() == nil {
		n.config.Log.Warn("cannot repair the node's network; retrying", "err", err)
	}
}

func (n *Node) forget(ctx context.Context) {
	if enter(ctx, n.gate) != nil {
		return
	}
	defer leave(n.gate)
	if n.opened != nil {
		n.opened.converger.Forget()
	}
}

// Remove implements network.NodeNetwork.
func (n *Node) Remove(ctx context.Context) error {
	if err := enter(ctx, n.gate); err != nil {
		return err
	}
	defer leave(n.gate)
	n.close()
	n.last = nil
	if err := n.Ingress().Remove(ctx); err != nil {
		return err
	}
	err := endNamespace(network.NodeNamespace(n.config.Cluster, n.config.Node), []string{n.mark()}, func(namespace *os.File) error {
		if n.config.Final || n.config.Machine {
			return nil
		}
		return releaseUnderlay(ctx, namespace, n.config.Address, n.config.Log)
	})
	if err == nil && n.config.Machine {
		err = removeTables(n.config.Host, network.TunnelTable(n.config.Cluster))
	}
	return cluster.Wrap(err, "remove the network of node %s", n.config.Node)
}

// Heard implements network.Listener.
func (n *Node) Heard(ctx context.Context) ([]string, error) {
	if err := enter(ctx, n.gate); err != nil {
		return nil, err
	}
	defer leave(n.gate)
	if n.opened == nil || n.last == nil {
		return nil, nil
	}
	var links []string
	err := firewall.WithTables(n.opened.namespace, func(tables *firewall.Tables) (err error) {
		links, err = tables.TakeNoted(network.TableID{Family: "bridge", Name: network.TableName}, network.HeardSet)
		return err
	})
	return network.InstancesAt(links, n.last.Ports), network.Unavailable("listen to guests", err)
}

// Counters returns how many packets each named rule of the node's filter has matched; see
// network.ForgedMAC and its neighbours.
func (n *Node) Counters(ctx context.Context) (map[string]uint64, error) {
	found, err := counters(n.Namespace(), network.TableName)
	if err != nil || !n.config.Machine {
		return found, err
	}
	tunnels, err := counters(n.config.Host, network.TunnelTable(n.config.Cluster))
	maps.Copy(found, tunnels) // the node's own table meets no datagram of a tunnel
	return found, err
}

func counters(path, table string) (found map[string]uint64, err error) {
	namespace, err := netns.Open(path)
	if err != nil {
		return nil, err
	}
	defer namespace.Close()
	err = firewall.WithTables(namespace, func(tables *firewall.Tables) error {
		found, err = tables.Counters(table)
		return err
	})
	return found, err
}

// removeTables removes the tables with a name from a namespace.
func removeTables(path, name string) error {
	namespace, err := netns.Open(path)
	if err != nil {
		return err
	}
	defer namespace.Close()
	return firewall.WithTables(namespace, func(tables *firewall.Tables) error {
		found, err := tables.Read(name)
		if err != nil || len(found) == 0 {
			return err
		}
		var changes []network.TableChange
		for id := range found {
			changes = append(changes, network.TableChange{Table: network.Table{ID: id}, Remove: true})
		}
		return tables.Change(changes)
	})
}

// enter takes the gate, or returns when ctx ends.
func enter(ctx context.Context, gate chan struct{}) error {
	select {
	case gate <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the network: %w: %w", cluster.ErrTimeout, context.Cause(ctx))
	}
}

func leave(gate chan struct{}) { <-gate }

var (
	_ network.NodeNetwork = (*Node)(nil)
	_ network.Machine     = (*Node)(nil)
	_ network.Tunnels     = (*Node)(nil)
	_ network.Listener    = (*Node)(nil)
)

// repairEvery is how often the kernel is compared with the wanted state.
const repairEvery = 30 * time.Second

// keepRepaired calls renew every second until ctx ends. It calls repair when renew changed
// something, and at least every repairEvery.
func keepRepaired(ctx context.Context, renew func(context.Context) (changed bool), repair func(context.Context)) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	next := time.Now().Add(repairEvery)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if changed := renew(ctx); changed || time.Now().After(next) {
			repair(ctx)
			next = time.Now().Add(repairEvery)
		}
	}
}
