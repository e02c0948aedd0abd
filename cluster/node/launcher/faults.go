package launcher

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
)

// observed are the faults that the launcher's watchers have found. Launcher.mu guards it.
type observed struct {
	disk    payload.Fault
	tunnels []network.TunnelFault
	cutOff  bool // instances wait for Ceph, which the node cannot reach
}

// watchFaults starts the watchers of the disk and the tunnels. Engines have their own.
func (l *Launcher) watchFaults(ctx context.Context) {
	note := func(change func(*observed)) {
		l.mu.Lock()
		change(&l.observed)
		l.mu.Unlock()
		l.reportStatusChange(true)
	}
	if l.config.ProbeDisk != nil {
		l.group.Go(func() {
			watchDisk(ctx, l.config.Directory, l.config.ProbeDisk, func(f payload.Fault) { note(func(o *observed) { o.disk = f }) })
		})
	}
	if l.config.Tunnels != nil {
		l.group.Go(func() {
			network.WatchTunnels(ctx, l.config.Tunnels, func(all []network.TunnelFault) { note(func(o *observed) { o.tunnels = all }) })
		})
	}
}

// faults lists the parts of the node that do not work now. l.mu is held.
func (l *Launcher) faults() (all []payload.Fault) {
	if l.observed.disk.Cause != "" {
		all = append(all, l.observed.disk)
	}
	for _, d := range l.config.Drivers {
		if e := l.engines[d.Kind()]; e.down {
			all = append(all, payload.Fault{Cause: cluster.CauseEngine, Kind: d.Kind(), Reason: e.problem})
		}
	}
	if l.observed.cutOff {
		all = append(all, payload.Fault{Cause: cluster.CauseStorage, Reason: "volumes hang, because the node cannot reach Ceph"})
	}
	for _, f := range l.observed.tunnels {
		all = append(all, payload.Fault{Cause: f.Cause, Peer: f.Peer, MTU: f.MTU, Reason: f.Reason})
	}
	return all
}
