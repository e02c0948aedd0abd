package etcdembed

import (
	"bytes"
	"context"
	"net/http"
	"net/url"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/version"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Client returns a client of the server. It is closed with the server.
func (s *Server) Client() *clientv3.Client { return s.client }

// Tidy runs maintenance now.
func (s *Server) Tidy() error { return s.tidy() }

// Sizes are the first and last revision and the size of the database.
func (s *Server) Sizes() (first, last, bytes int64) {
	kv := s.etcd.Server.KV()
	return kv.FirstRev(), kv.Rev(), s.etcd.Server.Backend().Size()
}

// ListenOn makes the server listen for clients on a unix socket, as a separate etcd would.
func (c Config) ListenOn(socket string) Config {
	c.listen = &url.URL{Scheme: "unix", Path: socket}
	return c
}

// Move moves acknowledged writes from the log to the database now, which etcd does from time to
// time.
func (s *Server) Move() error {
	moved := make(chan struct{})
	go func() { // which a failure ends, see fail
		s.etcd.Server.Backend().ForceCommit()
		close(moved)
	}()
	select {
	case <-moved:
		return nil
	case <-s.ctx.Done():
		return s.Err()
	}
}

// OpenReader opens a read transaction, during which the database reuses no page.
func (s *Server) OpenReader() (end func()) { return s.etcd.Server.Backend().ConcurrentReadTx().RUnlock }

// RaiseAlarm raises etcd's alarm for the quota.
func (s *Server) RaiseAlarm(ctx context.Context) error {
	_, err := s.etcd.Server.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: s.ID(), Alarm: pb.AlarmType_NOSPACE})
	return err
}

// ErrLeaderLost is the error of a write whose leader was lost.
var ErrLeaderLost = errLeaderLost

// Kill closes a member without a handover.
func (s *Server) Kill() error {
	s.member.running.Store(false)
	return s.Close()
}

// Marked is the revision up to which the next share of the history will be compacted.
func (s *Server) Marked() int64 { return s.marked.Load() }

// SetDefragmenting sets the flag that keeps other members from defragmenting.
func (s *Server) SetDefragmenting(on bool) {
	s.member.publish(func(c *condition) { c.Defragmenting = on })
}

// Send sends a harmless raft message to the listener at an address, and returns the HTTP status.
func (s *Server) Send(ctx context.Context, address string, to uint64) (int, error) {
	body, err := proto.Marshal(&raftpb.Message{Type: raftpb.MsgPreVoteResp.Enum(), From: new(s.ID()), To: &to})
	if err != nil {
		return 0, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+address+"/raft", bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	request.Header.Set("X-Server-From", s.etcd.Server.MemberID().String())
	request.Header.Set("X-Etcd-Cluster-ID", s.etcd.Server.Cluster().ID().String())
	request.Header.Set("X-Server-Version", version.Version)
	request.Header.Set("X-Min-Cluster-Version", version.MinClusterVersion)
	response, err := s.member.dialer.Do(request)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}
