package etcdembed

import (
	"context"
	"expvar"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/ciaocloud/ciao/internal/wait"
)

// starting serializes the starts of servers in this process, because etcd publishes only the raft
// status of the one that started last.
var starting sync.Mutex

// campaign makes the only member the leader without waiting for an election timeout. It sends the
// MsgTimeoutNow of a leadership transfer. It does nothing if the store has other voters. The caller
// holds starting.
func (s *Server) campaign(ctx context.Context) {
	server := s.etcd.Server
	id := uint64(server.MemberID())
	for server.Lead() == 0 && wait.Sleep(ctx, 200*time.Microsecond) == nil {
		if replayed() {
			if s.member != nil && !s.member.soleVoter() {
				return
			}
			// If this fails, the member elects itself after the timeout.
			_ = server.Process(ctx, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &id, To: &id})
		}
	}
}

// replayed reports whether raft counts all committed entries as applied. An earlier campaign scans
// the remaining ones, and panics if etcd has just compacted them.
func replayed() bool {
	published, ok := expvar.Get("raft.status").(expvar.Func)
	if !ok {
		return false
	}
	status, ok := published().(raft.Status)
	return ok && status.Applied >= status.GetCommit()
}
