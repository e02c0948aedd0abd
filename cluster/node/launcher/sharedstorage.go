package launcher

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// Before the time scale.
const (
	probeEvery = 30 * time.Second
	probeAgain = 5 * time.Second // while it fails: instances may be waiting
	probeLimit = 3 * time.Minute // a backstop: the prober has shorter limits and better messages
)

// reach is which shared storage the node reaches. It is guarded by launcher.mu.
type reach struct {
	shared    []cluster.Storage
	unreached string // why a configured storage is not among them
}

// firstReach is the state before the first probe.
func (c Config) firstReach() reach {
	switch c.Ceph.(type) {
	case nil:
		return reach{}
	case storage.Prober:
		return reach{unreached: "Ceph has not been probed yet"}
	}
	return reach{shared: []cluster.Storage{cluster.StorageCeph}}
}

// watchReach probes shared storage periodically and reports changes.
func (l *Launcher) watchReach(ctx context.Context) {
	prober, able := l.config.Ceph.(storage.Prober)
	if !able {
		return
	}
	for {
		pause := probeEvery
		if !l.noteReach(ctx, prober) {
			pause = probeAgain
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(l.config.scaled(pause)):
		}
	}
}

// probeStorage checks that the node reaches Ceph now.
func (l *Launcher) probeStorage(ctx context.Context) error {
	if prober, able := l.config.Ceph.(storage.Prober); l.config.Ceph == nil || able && !l.noteReach(ctx, prober) {
		return fmt.Errorf("%w: the node cannot reach Ceph", cluster.ErrUnavailable)
	}
	return nil
}

// noteReach probes once.
func (l *Launcher) noteReach(ctx context.Context, prober storage.Prober) (reached bool) {
	limited, cancel := context.WithTimeout(ctx, l.config.scaled(probeLimit))
	defer cancel()
	now := reach{shared: []cluster.Storage{cluster.StorageCeph}}
	if err := prober.Probe(limited); err != nil {
		now = reach{unreached: bounded(err.Error())}
	}
	if ctx.Err() != nil {
		return false
	}
	l.mu.Lock()
	before := l.reach.unreached
	l.reach = now
	l.mu.Unlock()
	reached = now.unreached == ""
	switch {
	case now.unreached == before:
		return reached
	case now.unreached != "":
		l.logger.Warn("cannot reach storage; retrying", "reason", now.unreached)
	default:
		l.logger.Info("storage reached", "storages", now.shared)
	}
	l.reportStatusChange(true)
	return reached
}
