package etcdembed

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/ciaocloud/ciao/cluster/store"
)

// At its quota etcd refuses every transaction with a put, and deleting an instance needs one. So
// the last part of the quota is kept for writes that make room (store.MakesRoom).
const reservedShare = 8

func (s *Server) size() (used, quota int64) {
	return s.etcd.Server.Backend().SizeInUse(), s.config.QuotaBytes
}

// tight says why ordinary writes are refused for the quota; nil if they are not.
func (s *Server) tight() error {
	used, quota := s.size()
	if used < quota-quota/reservedShare {
		return nil
	}
	return fmt.Errorf("the cluster's store is full: %s of %s are in use; delete what is not needed: %w",
		humanize.IBytes(uint64(used)), humanize.IBytes(uint64(quota)), store.ErrUnavailable)
}

// count adds a transaction to the history, and asks for a compaction when one is due.
func (s *Server) count(c store.RawTx) {
	var size int64
	for _, w := range c.Writes {
		size += int64(len(w.Path) + len(w.Value))
	}
	if s.written.Add(size) > s.config.QuotaBytes/historyShare {
		s.maintainNow()
	}
}

// squeeze removes all history. It writes first, because the database counts released pages as free
// only after later writes, and a full store has no others.
func (s *Server) squeeze() error {
	written, err := s.client.Put(s.ctx, "maintenance", "")
	if err != nil {
		return fmt.Errorf("write before a compaction: %w", err)
	}
	return s.compact(written.Header.Revision)
}
