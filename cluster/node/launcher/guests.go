package launcher

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
)

// checkGuests collects which guests have asked for their address while some have not, and has the
// owners of those check how long that takes.
func (l *Launcher) checkGuests(ctx context.Context) {
	if len(l.silentGuests()) == 0 {
		return
	}
	limited, cancel := context.WithTimeout(ctx, l.config.Statistics)
	defer cancel()
	l.collectHeard(limited, "")
	for _, o := range l.silentGuests() {
		o.box.put(event{recheck: true})
	}
}

// silentGuests are the owners of active virtual machines whose guests have not asked for their
// address.
func (l *Launcher) silentGuests() (owners []*owner) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.owners {
		if o.reported.Kind == cluster.KindVM && o.reported.State == cluster.Active && !o.heard {
			owners = append(owners, o)
		}
	}
	return owners
}

// collectHeard tells owners that their guests have asked for an address since the last call. That
// of the instance forget is dropped, because it belongs to an earlier start.
func (l *Launcher) collectHeard(ctx context.Context, forget string) {
	listener, able := l.config.Network.(network.Listener)
	if !able {
		return
	}
	heard, err := listener.Heard(ctx)
	if err != nil {
		l.logger.Debug("cannot read which guests have asked for an address", "error", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, o := range l.owners {
		if id != forget && slices.Contains(heard, id) {
			o.box.put(event{heard: true})
		}
	}
}

// noteActive notes since when the instance has been active.
func (o *owner) noteActive() {
	switch {
	case o.machine.state() != cluster.Active:
		o.since = time.Time{}
		o.atPidsLimit.Store(false)
	case o.since.IsZero():
		o.since = time.Now()
	}
}

// guestProblem is the reason to show when the guest of a virtual machine has not asked for its
// address in time; empty otherwise.
func (o *owner) guestProblem() string {
	_, able := o.launcher.config.Network.(network.Listener)
	grace := o.launcher.config.scaled(o.launcher.config.GuestGrace)
	if !able || o.record.Kind != cluster.KindVM || o.record.Heard || o.since.IsZero() || time.Since(o.since) < grace {
		return ""
	}
	return fmt.Sprintf("the guest has not asked for its address in the first %s: `ciao console %s` opens its console, and `ciao logs %s` shows its output", grace, o.record.Name, o.record.Name)
}
