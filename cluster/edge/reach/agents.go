package reach

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// agentGrace is how long the member's own ports are announced without an agent that confirms them.
const agentGrace = time.Minute

// publish saves the state, and gives the agents the exceptions that follow from it.
func (r *Reach) publish() {
	if err := statefile.WriteJSON(filepath.Join(r.config.Directory, stateFile), r.state, false); err != nil {
		r.config.Logger.Warn("cannot save the ports of other members", "err", err)
	}
	r.dirty = false
	if r.tenant == "" {
		return
	}
	exceptions := network.Exceptions{Tenant: r.tenant}
	for _, f := range r.state.Followed {
		for _, port := range f.Ports[:min(len(f.Ports), network.MaxExceptions-len(exceptions.Destinations))] {
			exceptions.Destinations = append(exceptions.Destinations, network.Destination{Address: f.Ref.Address, Port: network.MachinePort(port)})
		}
	}
	for _, port := range r.state.Published {
		exceptions.Siblings = append(exceptions.Siblings, network.Destination{Address: port.CNCI, Port: network.MachinePort(port.MemberPort)})
	}
	text, _ := json.Marshal(exceptions) // it has only text, numbers and addresses
	if exceptions.Version = fmt.Sprintf("%.16x", sha256.Sum256(text)); exceptions.Version != r.exceptions.Version {
		r.exceptions = exceptions
		r.broadcast()
	}
}

func (r *Reach) broadcast() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// awaitAgents waits until the tenant's CNCIs have the current exceptions.
func (r *Reach) awaitAgents(ctx context.Context) error {
	for {
		r.mu.Lock()
		if r.dirty {
			r.publish()
		}
		changed, applied := r.changed, len(r.agents) > 0
		for _, report := range r.agents {
			applied = applied && report.Version == r.exceptions.Version
		}
		r.mu.Unlock()
		if applied {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return edgeapi.Errorf(cluster.ErrTimeout, "its CNCI has not opened the ports yet")
		}
	}
}

// accept serves the agents of all of the machine's CNCIs. Only those of the tenant edge answer.
func (r *Reach) accept(ctx context.Context, listener net.Listener, group *errgroup.Group) error {
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	for {
		conn, err := listener.Accept()
		if err != nil { // the process may be out of descriptors
			if wait.Sleep(ctx, tick) != nil {
				return nil
			}
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		group.Go(func() error { defer cancel(); r.sendExceptions(ctx, conn); return nil })
		group.Go(func() error { defer cancel(); r.readReports(conn); return nil })
	}
}

func (r *Reach) sendExceptions(ctx context.Context, conn net.Conn) {
	for sent := ""; ; {
		r.mu.Lock()
		exceptions, changed := r.exceptions, r.changed
		r.mu.Unlock()
		if exceptions.Version != sent && json.NewEncoder(conn).Encode(exceptions) != nil {
			return
		}
		sent = exceptions.Version
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (r *Reach) readReports(conn net.Conn) {
	for decoder := json.NewDecoder(conn); ; {
		report := new(network.ExceptionsReport)
		err := decoder.Decode(report)
		r.mu.Lock()
		if err != nil {
			delete(r.agents, conn)
			r.broadcast()
			r.mu.Unlock()
			return
		}
		r.agents[conn] = report
		r.collectPorts(report)
		r.broadcast()
		r.mu.Unlock()
	}
}

// collectPorts replaces the ports of the agent that reports. Those of other agents stay, even if
// they are restarting.
func (r *Reach) collectPorts(report *network.ExceptionsReport) {
	ports := slices.DeleteFunc(slices.Clone(r.state.Published), func(p ownPort) bool {
		return p.CNCI == report.WayOut || slices.Contains(report.Published, network.MachinePort(p.MemberPort))
	})
	for _, port := range report.Published {
		ports = append(ports, ownPort{edgeapi.MemberPort(port), report.WayOut})
	}
	sorting.Sort(ports, func(a, b ownPort) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.String(), b.String()))
	})
	r.setPorts(ports[:min(len(ports), edgeapi.MaxMemberPorts)])
}

func (r *Reach) setPorts(ports []ownPort) {
	if slices.Equal(ports, r.state.Published) {
		return
	}
	r.state.Published, r.dirty = ports, true
	for _, w := range r.state.Watchers {
		w.behind = true
	}
	r.poke()
}

// forgetPortsOfGoneAgents drops the ports of agents that have been absent for agentGrace, such as
// those of CNCIs that were deleted while this daemon was down.
func (r *Reach) forgetPortsOfGoneAgents() {
	now, seen := time.Now(), map[netip.Addr]time.Time{}
	for _, port := range r.state.Published {
		seen[port.CNCI] = cmp.Or(r.agentSeen[port.CNCI], now)
	}
	for _, report := range r.agents {
		seen[report.WayOut] = now
	}
	r.agentSeen = seen
	r.setPorts(slices.DeleteFunc(slices.Clone(r.state.Published), func(p ownPort) bool { return now.Sub(seen[p.CNCI]) > r.config.Scale.Of(agentGrace) }))
}
