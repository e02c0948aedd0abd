package kernel

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// Dial opens a TCP connection to an address (IP:port) from the node's namespace. If necessary it
// first makes the namespace and gets its underlay address. Only the addresses in NodeConfig.Control
// can answer.
func (n *Node) Dial(ctx context.Context, address string) (connection net.Conn, err error) {
	namespace, err := n.enter(ctx)
	if err != nil {
		return nil, fmt.Errorf("reach %s from node %s: %w", address, n.config.Node, err)
	}
	defer namespace.Close()
	return netns.Dial(ctx, namespace, address)
}

// Listen listens in the node's namespace. Only NodeConfig.MovePort is reachable there.
func (n *Node) Listen(ctx context.Context, protocol, address string) (listener net.Listener, err error) {
	namespace, err := n.enter(ctx)
	if err != nil {
		return nil, fmt.Errorf("listen on %s in node %s: %w", address, n.config.Node, err)
	}
	defer namespace.Close()
	err = netns.Inside(namespace, func() error {
		listener, err = new(net.ListenConfig).Listen(ctx, protocol, address)
		return err
	})
	return listener, err
}

// SetControl replaces NodeConfig.Control, and applies it to the node's filter. If that fails, Run
// repairs it.
func (n *Node) SetControl(ctx context.Context, control []netip.AddrPort) error {
	if err := enter(ctx, n.gate); err != nil {
		return err
	}
	same := slices.Equal(n.config.Control, control)
	n.config.Control = control
	leave(n.gate)
	if same {
		return nil
	}
	_, wait, err := n.start(ctx, nil)
	if err == nil {
		err = wait(ctx)
	}
	return cluster.Wrap(err, "admit the controllers to node %s", n.config.Node)
}

// enter opens the node's namespace when that has its address.
func (n *Node) enter(ctx context.Context) (*os.File, error) {
	if err := enter(ctx, n.gate); err != nil {
		return nil, err
	}
	defer leave(n.gate)
	opened, err := n.open()
	if err != nil {
		return nil, err
	}
	if _, _, err := opened.place.ready(ctx); err != nil {
		return nil, err
	}
	return netns.Open(n.Namespace())
}
