package etcdembed

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Ordinary writes are refused in the last eighth of the quota. Deleting an instance needs a put as
// well, so writes that make room (store.MakesRoom) are still accepted.
const reservedShare = 8

// fileLimit is etcd's own quota, at which it refuses every transaction with a put. etcd measures
// the database file, including its free pages, whereas QuotaBytes counts the pages in use. bbolt
// copies each page that it changes, so a compaction can double the file.
func (c Config) fileLimit() int64 { return 2 * c.QuotaBytes }

// atFileLimit reports whether etcd refuses puts, or is about to. No limit rules that out, because
// bbolt reuses no page while an older read transaction is open.
func (s *Server) atFileLimit() bool {
	return s.etcd.Server.Backend().Size() >= s.config.fileLimit()-s.config.QuotaBytes/reservedShare ||
		len(s.etcd.Server.Alarms()) > 0
}

// awaitDefragmentation delays a write until maintenance has shrunk a file that is at its limit.
// Retrying a refused write is no alternative, because etcd may have applied it.
func (s *Server) awaitDefragmentation(ctx context.Context) {
	for deadline := time.Now().Add(defragWait); s.atFileLimit() && time.Now().Before(deadline); {
		s.maintainNow()
		if s.Err() != nil || s.roomToDefragment() != nil || wait.Sleep(ctx, calm/20) != nil {
			return
		}
	}
}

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
