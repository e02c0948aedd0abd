package etcdembed

import (
	"math/rand/v2"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/ciaocloud/ciao/internal/wait"
)

// tidy is a member's part of the maintenance. A compaction reaches all members through the log, so
// only the leader asks for one. Each member rewrites its own file.
func (m *member) tidy(full bool, alarms []*etcdserverpb.AlarmMember) error {
	m.alarmed.Store(full)
	if m.leads() {
		if err := m.trim(full, m.tight() != nil || m.anyTight()); err != nil {
			return err
		}
	}
	if m.bloated() {
		return m.defragmentInTurn()
	}
	if !full || !m.leads() || m.raft().Backend().Size() >= m.config.fileLimit() {
		return nil
	}
	for _, c := range m.probe(m.ctx) {
		if c.Bloated {
			return nil // it would raise the alarm again
		}
	}
	return m.disarm(alarms)
}

func (m *member) leads() bool { return m.raft().Lead() == m.ID() }

// anyTight reports whether another member needs a compaction. The databases differ in size.
func (m *member) anyTight() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range m.others {
		if other.Tight {
			return true
		}
	}
	return false
}

// nearQuota reports whether the database's file, free pages included, is in the reserved share.
func (m *member) nearQuota() bool {
	return m.raft().Backend().Size() >= m.config.QuotaBytes-m.config.QuotaBytes/reservedShare
}

// bloated reports whether the database's file should be rewritten.
func (m *member) bloated() bool {
	database := m.raft().Backend()
	return m.sparse() || m.nearQuota() && database.Size()-database.SizeInUse() > m.config.QuotaBytes/reservedShare/4
}

// defragmentInTurn defragments the database, unless another member is defragmenting. This member
// applies no entries meanwhile, so it transfers leadership first.
func (m *member) defragmentInTurn() error {
	if err := m.roomToDefragment(); err != nil {
		return err
	}
	release := func() { m.publish(func(c *condition) { c.Defragmenting = false }) }
	defer release()
	m.publish(func(c *condition) { c.Defragmenting = true })
	for id, c := range m.probe(m.ctx) {
		if id != m.ID() && c.Defragmenting {
			release()
			_ = wait.Sleep(m.ctx, rand.N(calm)) // random backoff, so that two members do not collide again
			m.maintainNow()
			return nil
		}
	}
	if err := m.HandOver(m.ctx); err != nil {
		return err
	}
	if err := m.Err(); err != nil {
		return err
	}
	return m.defragment()
}
