// Package edge is the daemon of a member of an edge, and its client. The daemon gossips with other
// members, places containers on them, and remembers where they are. Start reading at [Run].
package edge

import (
	"context"
	"log/slog"
	"net"
	"net/netip"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/reach"
)

// Config configures a member's daemon.
type Config struct {
	Dir      string       // where Membership.Save wrote; may be relative
	Address  netip.Addr   // at which other members dial this one
	Listener net.Listener // on edgeapi.Port of Address
	// Socket is the listener for Client. Whoever can connect controls the member: see ListenSocket.
	Socket net.Listener
	Host   edgeapi.LocalHost
	// Agents is the listener on network.ExceptionsSocket, and Guests is the Host again. Without
	// them, containers do not reach other members.
	Agents    net.Listener
	Guests    reach.Local
	TimeScale float64      // stretches deadlines
	Logger    *slog.Logger // may be nil

	// Ready, if set, is called when the daemon serves both listeners.
	Ready func()

	// Tests replace the network and the disk.
	dial  func(context.Context, netip.AddrPort) (net.Conn, error)
	write func(name string, write func() error) error
}
