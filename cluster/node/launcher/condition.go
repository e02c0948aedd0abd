package launcher

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
)

// watchNetwork reports the condition of the machine's network until ctx ends.
func (l *Launcher) watchNetwork(ctx context.Context) {
	if l.config.Watch == nil {
		return
	}
	select {
	case <-ctx.Done():
		return
	case <-l.fabric.working:
	}
	l.config.Watch(ctx, func(now network.Condition) {
		if now.Problem != "" {
			l.logger.Warn("the node accepts no new instances", "reason", now.Problem)
		}
		l.fabric.mu.Lock()
		l.fabric.condition = &now
		l.fabric.mu.Unlock()
		l.reportStatusChange(true)
	})
}

// condition is that of the machine's network, or why it is not known yet.
func (l *Launcher) condition() (known network.Condition, unknown string) {
	l.fabric.mu.Lock()
	defer l.fabric.mu.Unlock()
	switch {
	case l.fabric.condition != nil:
		known = *l.fabric.condition
	case l.config.Watch != nil:
		unknown = "the node's tunnels are being tested"
	}
	return known, unknown
}

// startMesh applies the saved mesh before the node has any tunnel, and keeps it until ctx ends.
func (l *Launcher) startMesh(ctx context.Context) {
	keeper := l.config.Mesh
	if keeper == nil {
		return
	}
	keeper.Apply(ctx)
	l.group.Go(func() {
		keeper.Run(ctx, l.config.Disturbed, func() {
			status, _ := keeper.Status()
			l.fabric.mu.Lock()
			if encrypted := status.Encryption.Encrypts(); encrypted != l.fabric.encrypted {
				l.fabric.encrypted = encrypted
				l.fabric.wakeUp()
			}
			l.fabric.mu.Unlock()
			l.reportStatusChange(true)
		})
	})
}

func (l *Launcher) tellMesh(connected bool) {
	if l.config.Mesh != nil {
		l.config.Mesh.SetConnected(connected)
	}
}

// meshProblem says why the node's tunnels do not work. A failure to prepare the encryption leaves
// them alone.
func meshProblem(status cluster.MeshStatus) string {
	if status.Problem == "" || !status.Encryption.Encrypts() {
		return ""
	}
	return network.NoTunnels + status.Problem
}
