package netstack

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"
)

// These limits bound the memory that a guest can make the host hold.
const (
	maxConnections = 512       // from the guest, and as many to it
	bufferSize     = 256 << 10 // for each direction of a connection
	// lingerLimit is how long the guest may take to read the rest of a closed connection.
	lingerLimit = 2 * time.Minute
	// keepaliveIdle is when a silent connection is probed. A guest that has rebooted resets it.
	keepaliveIdle = time.Minute
)

// serveRequest handles the guest's attempt to connect.
func (s *Stack) serveRequest(request *tcp.ForwarderRequest) {
	to := netip.AddrPortFrom(toNetip(request.ID().LocalAddress), request.ID().LocalPort)
	select {
	case s.outgoing <- struct{}{}:
		defer func() { <-s.outgoing }()
	default:
		request.Complete(true)
		s.gateway.Rejected(to, fmt.Sprintf("the VM has reached its limit of %d connections", maxConnections))
		return
	}
	var accepted *conn
	accept := func() (net.Conn, error) {
		queue := new(waiter.Queue)
		endpoint, err := request.CreateEndpoint(queue)
		if err != nil {
			return nil, asError(err)
		}
		request.Complete(false)
		accepted = newConn(queue, endpoint)
		return accepted, nil
	}
	if to.Addr() != nameServer {
		s.gateway.Connect(s.ctx, to, accept)
	} else if to.Port() == dnsPort {
		if c, err := accept(); err == nil {
			s.serveDNS(c)
		}
	}
	if accepted == nil {
		request.Complete(true)
		return
	}
	accepted.finish(s.ctx)
}

// A conn is a connection with the guest. Its owner must call finish.
type conn struct {
	*gonet.TCPConn
	queue    *waiter.Queue
	endpoint tcpip.Endpoint
}

func newConn(queue *waiter.Queue, endpoint tcpip.Endpoint) *conn {
	endpoint.SocketOptions().SetKeepAlive(true)
	_ = endpoint.SetSockOpt(new(tcpip.KeepaliveIdleOption(keepaliveIdle))) // TCP accepts any value
	return &conn{TCPConn: gonet.NewTCPConn(queue, endpoint), queue: queue, endpoint: endpoint}
}

// finish closes the connection, and returns when its buffers are free. Until then it must keep its
// slot, or a guest that stops reading could have any number of them.
func (c *conn) finish(ctx context.Context) {
	entry, changed := waiter.NewChannelEntry(waiter.EventHUp)
	c.queue.EventRegister(&entry)
	defer c.queue.EventUnregister(&entry)
	c.Close()
	defer c.endpoint.Abort()
	ctx, cancel := context.WithTimeout(ctx, lingerLimit)
	defer cancel()
	for ctx.Err() == nil && c.endpoint.Readiness(waiter.EventHUp)&waiter.EventHUp == 0 {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
