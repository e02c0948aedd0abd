package etcdembed

import (
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	maintainInterval = time.Minute
	// keepRevisions is how much history a compaction leaves. It happens when there is twice as
	// much.
	keepRevisions = 5000
	// defragBytes is how much of the database's file must be free, and more than half of it, before
	// the file is rewritten. That blocks writes for about 10 ms per MiB that is left.
	defragBytes = 32 << 20
	// defragWait is how long a deletion waits for that, if etcd would otherwise refuse it.
	defragWait = 20 * time.Second
	// calm is the shortest time between two rounds, because a full database asks for one with every
	// refused write.
	calm = time.Second
	// historyShare bounds the history in bytes: it is compacted whenever this part of the quota has
	// been written. Otherwise a few thousand rewrites of one large row would fill the database.
	historyShare = 8
)

// maintainNow asks for maintenance without waiting for it.
func (s *Server) maintainNow() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// maintain keeps the database small until the server is done.
func (s *Server) maintain() {
	tick := time.NewTicker(maintainInterval)
	defer tick.Stop()
	for {
		if s.etcd.Server.Lead() != 0 {
			if err := s.tidy(); err != nil && s.ctx.Err() == nil {
				s.config.Log.Warn("etcd: maintenance failed", "error", err)
			}
		}
		if !s.wait(time.After(calm), nil) || !s.wait(tick.C, s.kick) {
			return
		}
	}
}

// wait waits for one of the channels; false means that the server has ended.
func (s *Server) wait(a <-chan time.Time, b <-chan struct{}) bool {
	select {
	case <-a:
		return true
	case <-b:
		return true
	case <-s.ctx.Done():
		return false
	}
}

func (s *Server) tidy() error {
	alarms := s.etcd.Server.Alarms() // the client's AlarmList would write to every member's log
	full := false
	for _, a := range alarms {
		full = full || a.Alarm == etcdserverpb.AlarmType_NOSPACE
	}
	if s.member != nil {
		return s.member.tidy(full, alarms)
	}
	if err := s.trim(full, s.tight() != nil); err != nil {
		return err
	}
	if full || s.sparse() {
		if err := s.defragment(); err != nil {
			return err
		}
	}
	if full && s.etcd.Server.Backend().Size() < s.config.fileLimit() {
		return s.disarm(alarms)
	}
	return nil
}

// trim compacts the history if that is due. With full, etcd has raised its alarm; with tight, only
// the reserved share of the quota is left.
func (s *Server) trim(full, tight bool) error {
	kv := s.etcd.Server.KV()
	revision, first := kv.Rev(), kv.FirstRev()
	switch {
	case full && revision > first:
		return s.compact(revision)
	case !full && tight:
		return s.squeeze()
	case s.written.Load() > s.config.QuotaBytes/historyShare:
		// The latest share stays, because a backup in progress reads an old revision.
		s.written.Store(0)
		if marked := s.marked.Swap(revision); marked > max(first, 0) {
			return s.compact(marked)
		}
	case revision-first > 2*keepRevisions:
		return s.compact(revision - keepRevisions)
	}
	return nil
}

// sparse reports whether enough of the database's file is free to rewrite it.
func (s *Server) sparse() bool {
	backend := s.etcd.Server.Backend()
	free := backend.Size() - backend.SizeInUse()
	return free > defragBytes && free > backend.Size()/2 || s.atFileLimit() && free > s.config.QuotaBytes/reservedShare
}

// roomToDefragment returns an error if the disk cannot hold a second copy of the database.
func (s *Server) roomToDefragment() error {
	room, err := freeSpace(s.config.Dir)
	if err != nil {
		return err
	}
	return fits(s.config.Dir, room, s.config.ReserveBytes+uint64(s.etcd.Server.Backend().SizeInUse()))
}

func (s *Server) defragment() error {
	if err := s.roomToDefragment(); err != nil {
		return err
	}
	backend := s.etcd.Server.Backend()
	start, free := time.Now(), backend.Size()-backend.SizeInUse()
	rewrite := backend.Defrag
	if s.member != nil {
		rewrite = s.etcd.Server.Defragment // keeps a snapshot from replacing the database meanwhile
	}
	if err := rewrite(); err != nil {
		return fmt.Errorf("defragment: %w", err)
	}
	s.allocated.Store(0) // the file is a new one
	s.config.Log.Info("etcd: database was rewritten", "bytes", backend.Size(), "freed", free, "took", time.Since(start))
	return nil
}

func (s *Server) compact(revision int64) error {
	if _, err := s.client.Compact(s.ctx, revision, clientv3.WithCompactPhysical()); err != nil {
		return fmt.Errorf("compact: %w", err)
	}
	return nil
}

func (s *Server) disarm(alarms []*etcdserverpb.AlarmMember) error {
	for _, a := range alarms {
		if _, err := s.client.AlarmDisarm(s.ctx, (*clientv3.AlarmMember)(a)); err != nil {
			return fmt.Errorf("disarm the alarm: %w", err)
		}
	}
	s.config.Log.Info("etcd: database is below its quota again, writes are accepted")
	return nil
}
