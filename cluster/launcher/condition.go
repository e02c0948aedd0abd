package launcher

import (
	"context"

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
