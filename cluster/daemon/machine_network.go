package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/ssntp"
)

// firewallSteps open the machine's ports and its shared way out. listening reports whether the
// ingress has its ports, and forwarding whether it needs the way out even without CNCIs.
func (n node) firewallSteps(roles ssntp.Role, listening, forwarding func() bool) (steps []part) {
	if settings := n.Config.Network; settings.Open != nil { // an empty list closes what was open
		ports := &firewall.Ports{Cluster: n.Config.Name, Interface: settings.Underlay, State: n.Config.Launcher.OpenPortsFile()}
		always := portsToOpen(n.Config)
		steps = append(steps, func(ctx context.Context) error {
			ports.Open, ports.Siblings = withIngress(always, listening() && !settings.Isolated)
			if ports.Tunnel = ""; n.encryption() != "" && len(ports.Open) > 0 {
				ports.Tunnel = network.WireGuardLink(n.Config.Name, n.id)
				ports.Open = append(slices.Clip(ports.Open), strconv.Itoa(cluster.WireGuardPort)+"/udp")
			}
			return ports.Apply(ctx)
		})
	}
	if n.sharesPorts() {
		egress := kernel.WayOutConfig{Cluster: n.Config.Name, State: n.Config.Launcher.WayOutFile(), Ingress: listening, Log: n.logger}
		if n.Config.Edge.Enabled() {
			address, _ := netip.ParsePrefix(n.Config.Network.Address) // empty is the link's first
			egress.Exceptions = &kernel.SharedAddress{Link: n.Config.Network.Underlay, Address: address.Addr()}
		}
		out := kernel.NewWayOut(egress)
		steps = append(steps, func(ctx context.Context) error {
			if roles&ssntp.RoleNetAgent == 0 && !forwarding() {
				return nil
			}
			return out.Apply(ctx)
		})
	}
	return steps
}

// withIngress adds the ingress's ports while it has them, unless the operator manages the firewall.
func withIngress(always []string, listening bool) (open, ingress []string) {
	if !listening || len(always) == 0 {
		return always, nil
	}
	open = slices.Clone(always)
	for _, number := range network.IngressPorts() {
		port := strconv.Itoa(int(number)) + "/tcp"
		if ingress = append(ingress, port); !slices.Contains(open, port) {
			open = append(open, port)
		}
	}
	return open, ingress
}

// machineFirewall takes the steps that keep the machine's firewall as the node needs it.
type machineFirewall struct {
	logger *slog.Logger
	mu     sync.Mutex // the steps find their rules by position
	steps  []part
}

func (m *machineFirewall) apply(ctx context.Context) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, step := range m.steps {
		err = errors.Join(err, step(ctx))
	}
	return err
}

// open takes the steps, so that they are done when the node says that it is ready. The parts that
// it returns repeat them.
func (m *machineFirewall) open(ctx context.Context) []part {
	if len(m.steps) == 0 {
		return nil
	}
	_ = m.apply(ctx) // Keep tries again at once, and logs what fails
	return []part{func(ctx context.Context) error {
		firewall.Keep(ctx, "", m.logger, m.apply)
		return nil
	}}
}

// follow takes the steps after the ingress has bound or released its ports.
func (m *machineFirewall) follow(ctx context.Context) {
	if err := m.apply(ctx); err != nil && ctx.Err() == nil {
		m.logger.Error("cannot adjust the machine's firewall to the ingress; retrying", "err", err)
	}
}

// portsToOpen returns network.open, and the ports of metrics, the web UI and moves on the underlay.
// If network.open is empty, the operator manages the firewall.
func portsToOpen(c config.Cluster) []string {
	ports := slices.Clone(c.Network.Open)
	addresses := []string{c.Scheduler.Metrics, c.Launcher.Metrics, c.Web.Listen}
	if !c.Network.Isolated && !c.Edge.Enabled() { // an edge member has no other node
		addresses = append(addresses, ":"+strconv.Itoa(int(movePort(c))))
	}
	for _, address := range addresses {
		listen, err := net.ResolveTCPAddr("tcp", address)
		if len(ports) == 0 || err != nil || listen.Port == 0 || !servedOn(c.Network.Underlay, listen.IP) {
			continue
		}
		if port := strconv.Itoa(listen.Port) + "/tcp"; !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports
}

// servedOn reports whether a listener at ip is meant for a link. Linux would also accept packets
// for another link's address there, so such a port must stay closed.
func servedOn(name string, ip net.IP) bool {
	if ip == nil || ip.IsUnspecified() {
		return true
	}
	link, err := net.InterfaceByName(name)
	if err != nil {
		return false
	}
	addresses, _ := link.Addrs() // none if the link is gone
	return slices.ContainsFunc(addresses, func(a net.Addr) bool {
		prefix, ok := a.(*net.IPNet)
		return ok && prefix.IP.Equal(ip)
	})
}

// watch follows the network of the node's machine; nil if the node is not a machine.
func (n node) watch(of network.NodeNetwork) func(context.Context, func(network.Condition)) {
	machine, is := of.(network.Machine)
	if !is || n.Config.Network.Isolated {
		return nil
	}
	watcher := &network.Watcher{Machine: machine, Witness: n.witness, Port: func() int { return n.encryption().Port() }}
	if n.mesh != nil {
		watcher.Connected = n.mesh.Connected
	}
	return watcher.Run
}

// tunnels are those of the node's machine; nil if the node is not a machine.
func (n node) tunnels(of network.NodeNetwork) network.Tunnels {
	if tunnels, has := of.(network.Tunnels); has && !n.Config.Network.Isolated {
		return tunnels
	}
	return nil
}

// witnessLimit is how long a controller that hangs may keep a new node from being ready.
const witnessLimit = 3 * time.Second

// witness is network.Watcher.Witness. An older controller names none.
func (n node) witness(ctx context.Context) (none netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, n.scaled(witnessLimit))
	defer cancel()
	apis := directory.APIs(n.Config)
	if len(apis) == 0 {
		return none
	}
	call, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+apis[0]+api.WitnessPath, nil)
	if err != nil {
		return none
	}
	transport := n.streams.HTTP()
	defer transport.CloseIdleConnections()
	answer, err := n.anyController(transport).RoundTrip(call)
	if err != nil {
		return none
	}
	defer answer.Body.Close()
	var witness api.Witness
	if answer.StatusCode != http.StatusOK || json.NewDecoder(io.LimitReader(answer.Body, 1<<10)).Decode(&witness) != nil {
		return none
	}
	return witness.Address
}
