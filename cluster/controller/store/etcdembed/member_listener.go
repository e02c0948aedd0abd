package etcdembed

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"

	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	membersPath   = "/members" // etcd's own
	conditionPath = "/ciao/condition"
)

// padding fills a packet of Ethernet's size. A path that drops those stalls raft, and so it must
// also fail the probes.
var padding = strings.Repeat(" ", 1500)

// listen serves etcd's peer protocol and this member's condition.
func (m *member) listen() error {
	// time_scale applies only to incoming connections. etcd computes its keepalive interval from
	// the read timeout of outgoing connections, so that timeout must be equal on all members.
	timeouts := transport.WithTimeout(m.extended(rafthttp.ConnReadTimeout), m.extended(rafthttp.ConnWriteTimeout))
	listener, err := transport.NewListenerWithOpts(m.peers.Listen, "https", transport.WithTLSInfo(&m.security), timeouts)
	if err != nil {
		return fmt.Errorf("listen for the other members; free the port, or change controller.store.listen: %w", err)
	}
	mux := http.NewServeMux()
	peers := etcdhttp.NewPeerHandler(m.raft().Logger(), m.raft())
	mux.Handle("/", peers)
	mux.Handle(rafthttp.RaftStreamPrefix+"/{kind}/{member}", m.interruptOnRemoval(peers))
	mux.HandleFunc("GET "+conditionPath, func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(m.condition())
		io.WriteString(w, padding)
	})
	// etcd's handler panics to close a connection, and logs its errors itself.
	m.listener = &http.Server{Handler: mux, ReadTimeout: 5 * time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
	go func() { // shut ends it
		err := m.listener.Serve(listener)
		if m.Err() == nil {
			m.quit(fmt.Errorf("the listener for the other members has failed: %w", err))
		}
	}()
	return nil
}

// interruptOnRemoval makes writes to a Raft stream fail once its receiver has been removed. etcd
// waits for those writes while it applies the removal. If the receiver is dead and the socket
// buffer is full, the whole store would otherwise stall until the write times out after 5 s.
func (m *member) interruptOnRemoval(streams http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		receiver, _ := types.IDFromString(r.PathValue("member")) // etcd rejects an invalid ID
		var watcher sync.WaitGroup
		defer watcher.Wait()
		// The request's context ends with the read timeout, but the stream continues.
		serving, cancel := context.WithCancel(m.ctx)
		defer cancel()
		watcher.Go(func() {
			for wait.Sleep(serving, m.election/electionTicks) == nil {
				if m.raft().IsIDRemoved(uint64(receiver)) {
					// This is repeated, because each write sets a new deadline.
					_ = http.NewResponseController(w).SetWriteDeadline(time.Now())
				}
			}
		})
		streams.ServeHTTP(w, r)
	}
}

// ask reads a JSON answer from another member's listener.
func (m *member) ask(ctx context.Context, address, path string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, m.election)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+path, nil)
	if err != nil {
		return err
	}
	response, err := m.dialer.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answers %s", address, response.Status)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err != nil {
		return err
	}
	return json.Unmarshal(body, answer)
}
