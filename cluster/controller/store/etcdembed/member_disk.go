package etcdembed

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/datadir"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A member applies the transactions of all members, and cannot refuse those of its peers. It
// therefore checks the disk periodically, whereas a lone server checks before each commit.

const (
	diskInterval = 250 * time.Millisecond
	// urgeInterval is the time between two rounds of maintenance while the quota is nearly reached.
	urgeInterval = 5 * time.Second
)

// diskFull is not of class store.ErrUnavailable, because a store on this server cannot continue.
func diskFull(cause error) error { return fmt.Errorf("%w: %s", ErrDiskFull, cause.Error()) }

func (m *member) watchDisk() {
	var g growth
	for {
		m.measure(&g)
		if err := m.checkDisk(); err != nil {
			m.resign()
			m.quit(diskFull(err))
			return
		}
		if wait.Sleep(m.ctx, diskInterval) != nil {
			return
		}
	}
}

// growth is the state that measure keeps between calls.
type growth struct {
	database backend.Backend
	used     int64
	urged    time.Time
}

// measure counts the growth of the database as history, and asks for maintenance when it is due.
func (m *member) measure(g *growth) {
	database := m.raft().Backend()
	used := database.SizeInUse()
	if database != g.database { // a snapshot has replaced the file
		m.allocated.Store(0)
		g.database, g.used = database, used
	}
	written := m.written.Add(max(used-g.used, 0))
	g.used = used
	tight, bloated := m.tight() != nil, m.bloated()
	m.publish(func(c *condition) { c.Tight, c.Bloated = tight, bloated })
	urgent := m.alarmed.Load() || m.nearQuota() || m.leads() && m.anyTight()
	switch {
	case m.leads() && written > m.config.QuotaBytes/historyShare:
		m.maintainNow()
	case urgent && time.Since(g.urged) > urgeInterval:
		g.urged = time.Now()
		m.maintainNow()
	}
}

// checkDisk returns an error if the member must stop. If its disk is full but the quorum needs it,
// it stays, and makes all members refuse writes.
func (m *member) checkDisk() error {
	full := m.room.check(false)
	if full == nil {
		full = m.allocate()
	}
	if full == nil {
		m.publish(func(c *condition) { c.Full, c.Refusal, c.Exhausted = false, "", false })
		return nil
	}
	exhausted := m.room.check(true) != nil || m.allocate() != nil
	m.publish(func(c *condition) { c.Full = true })
	if m.dispensable() {
		return full
	}
	m.publish(func(c *condition) { c.Refusal, c.Exhausted = full.Error(), exhausted })
	return nil
}

// dispensable reports whether this member is a learner, or the other voters that have room form a
// quorum.
func (m *member) dispensable() bool {
	if own, _ := find(m.known(), m.ID()); own.Learner {
		return true
	}
	voters, up, able := m.voters(), m.probe(m.ctx), 0
	for _, id := range voters {
		if c, ok := up[id]; ok && !c.Full {
			able++
		}
	}
	return able > len(voters)/2
}

// refusal is another member's error. Its text names the class already.
type refusal string

func (r refusal) Error() string { return string(r) }

func (refusal) Unwrap() error { return store.ErrUnavailable }

// othersRefuse returns an error if another member has no room for the write.
func (m *member) othersRefuse(makesRoom bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range m.others {
		if other.Refusal != "" && (other.Exhausted || !makesRoom) {
			return fmt.Errorf("on controller %s, %w", other.Name, refusal(other.Refusal))
		}
	}
	return nil
}

// HasRoom reports whether a member that stopped with ErrDiskFull should be started again. It
// requires a margin above the threshold for stopping, including room for a snapshot of the
// database.
func HasRoom(c Config) bool {
	free, err := freeSpace(c.Dir)
	margin := uint64(2 * (headroom + segmentBytes))
	if database, err := os.Stat(datadir.ToBackendFileName(c.files())); err == nil {
		margin += uint64(database.Size())
	}
	return err == nil && free > margin && c.withDefaults().room().enough(free-margin) == nil
}

// Needed reports whether a member that stopped with ErrDiskFull should be started again although
// its disk is still full: the other voters have no quorum, and it has enough room to start. It
// works after Close.
func (s *Server) Needed(ctx context.Context) bool {
	voters := s.voters()
	if s.member == nil || !slices.Contains(voters, s.ID()) {
		return false
	}
	defer s.member.dialer.CloseIdleConnections()
	up := s.member.probe(ctx)
	delete(up, s.ID())
	return ctx.Err() == nil && keepsQuorum(voters, up) != nil && s.room.check(true) == nil
}
