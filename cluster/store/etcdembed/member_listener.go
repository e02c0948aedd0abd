package etcdembed

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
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
	listener, err := transport.NewListenerWithOpts(m.peers.Listen, "https",
		transport.WithTLSInfo(&m.security), transport.WithTimeout(rafthttp.ConnReadTimeout, rafthttp.ConnWriteTimeout))
	if err != nil {
		return fmt.Errorf("listen for the other members; free the port, or change controller.store.listen: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("/", etcdhttp.NewPeerHandler(m.raft().Logger(), m.raft()))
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
