package scheduler

import (
	"context"
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

const nodeRoles = ssntp.RoleAgent | ssntp.RoleNetAgent

// Connected implements ssntp.Owner. It tells controllers about a new node, and a new controller
// about all nodes.
func (s *Scheduler) Connected(_ context.Context, peer ssntp.Identity) {
	if peer.Roles&nodeRoles != 0 {
		event := connected(peer)
		s.mu.Lock()
		s.cluster.Connected(event.Node, event.Roles)
		delete(s.inventories, peer.ID)
		s.mu.Unlock()
		s.logger.Info("node connected", "node", peer.ID, "roles", peer.Roles)
		s.send(ssntp.ID{}, ssntp.NodeConnected, event)
	}
	if peer.Roles&ssntp.RoleController != 0 {
		s.logger.Info("controller connected", "controller", peer.ID)
		for _, other := range s.Peers() {
			if other.Roles&nodeRoles != 0 {
				s.send(peer.ID, ssntp.NodeConnected, connected(other))
			}
		}
	}
}

// Disconnected implements ssntp.Owner.
func (s *Scheduler) Disconnected(_ context.Context, peer ssntp.Identity, reason error) {
	s.logger.Info("peer disconnected", "peer", peer.ID, "roles", peer.Roles, "reason", reason)
	if peer.Roles&nodeRoles == 0 {
		return
	}
	s.mu.Lock()
	s.cluster.Disconnected(peer.ID.String())
	delete(s.inventories, peer.ID)
	s.mu.Unlock()
	heard := time.Now()
	if errors.Is(reason, ssntp.ErrSilent) {
		heard = heard.Add(-s.patience)
	}
	s.send(ssntp.ID{}, ssntp.NodeDisconnected, payload.NodeDisconnected{Node: peer.ID.String(), Time: heard})
}

func connected(peer ssntp.Identity) payload.NodeConnected {
	event := payload.NodeConnected{Node: peer.ID.String(), Time: time.Now()}
	if peer.Roles&ssntp.RoleAgent != 0 {
		event.Roles = append(event.Roles, cluster.Compute)
	}
	if peer.Roles&ssntp.RoleNetAgent != 0 {
		event.Roles = append(event.Roles, cluster.Network)
	}
	return event
}

// send sends a body; a zero destination means all controllers. An undelivered one is only logged,
// because a peer asks again when it reconnects.
func (s *Scheduler) send(destination ssntp.ID, operand ssntp.Operand, body any) {
	data, err := payload.Encode(body)
	if err == nil {
		err = s.Send(ssntp.Frame{Operand: operand, Destination: destination, Payload: data})
	}
	if err != nil {
		s.logger.Warn("cannot send a frame; its receiver asks again when it reconnects", "operand", operand, "destination", destination, "error", err)
	}
}
