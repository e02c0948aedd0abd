package daemon

import (
	"context"
	"net"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/node/data/move"
	"github.com/ciaocloud/ciao/cluster/node/data/move/movehost"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
)

// movePort returns the port on which a node receives moves; zero if it has no compute role.
func movePort(c config.Cluster) uint16 {
	if !slices.Contains(c.Launcher.Roles, string(cluster.Compute)) {
		return 0
	}
	return uint16(c.Launcher.MovePort)
}

var _ move.Ceph = (*ceph.Driver)(nil)

// mover assembles the node's side of moves. An isolated node listens and dials in its namespace.
func (n node) mover(of network.NodeNetwork, volumes *local.Driver, shared storage.Driver, tasks *worker.Worker) movehost.Mover {
	port := transfer.Config{
		Node:        n.id,
		Port:        movePort(n.Config),
		Roots:       n.streams.Roots,
		Certificate: n.streams.Certificate,
		Admit:       n.streams.Admit,
		TimeScale:   n.Config.TimeScale,
		Logger:      n.logger,
	}
	if namespace, is := of.(*kernel.Node); is && n.Config.Network.Isolated {
		port.Listen = namespace.Listen
		port.Dial = func(ctx context.Context, _, address string) (net.Conn, error) { return namespace.Dial(ctx, address) }
	}
	images, _ := shared.(move.Ceph) // nil without Ceph
	return move.New(move.Config{
		Port:      transfer.New(port),
		Volumes:   volumes,
		Trash:     n.trash,
		Worker:    tasks,
		Ceph:      images,
		Bandwidth: n.Config.Launcher.MoveBandwidthMiB << 20,
		TimeScale: n.Config.TimeScale,
		Logger:    n.logger,
	})
}
