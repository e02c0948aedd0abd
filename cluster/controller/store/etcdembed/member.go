package etcdembed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"github.com/ciaocloud/ciao/cluster"
)

// Peers is how a member of a replicated store reaches the others, and is reached by them. A lone
// store becomes replicated when it is started with Peers. A member never creates a store: its
// directory comes from a lone server, from [Restore] or from [PrepareJoin].
type Peers struct {
	// Name identifies the member in messages.
	Name string
	// Listen is the address of its listener, and Address the host:port at which others reach that.
	Listen, Address string
	// Key returns 32 secret bytes for a purpose, the same on all members.
	Key func(purpose string) ([]byte, error)
	// Trusted are further such functions, which other members may use while the key is replaced.
	Trusted []func(purpose string) ([]byte, error)
	// TimeScale multiplies the election timeout and the waits that follow from it; zero means 1.
	TimeScale float64
}

// The reasons for which a member stops itself.
var (
	ErrRemoved  = errors.New("this member was removed from the store")
	ErrDiskFull = errors.New("this member of the store has stopped, because its disk is full")
)

const (
	heartbeat     = 100 * time.Millisecond
	electionTicks = 10
	maxLearners   = 2
	// catchUpEntries is how far a member may fall behind before it needs the whole database.
	catchUpEntries = 5000
)

// member is the part of a Server that only a member of a replicated store has.
type member struct {
	*Server
	peers    Peers
	election time.Duration // the shortest election timeout, and the unit of all waits
	record   record
	security transport.TLSInfo
	dialer   *http.Client
	listener *http.Server
	running  atomic.Bool // start has succeeded

	reading sync.RWMutex // shared by reads, so that shut does not close the database under them
	term    atomic.Pointer[term]
	alarmed atomic.Bool // etcd's alarm for the quota was raised when tidy last looked

	mu     sync.Mutex
	own    condition
	others map[uint64]sighting
}

func newMember(s *Server) *member {
	peers := *s.config.Peers
	scale := min(max(cmp.Or(peers.TimeScale, 1), 0.1), 50) // etcd refuses timeouts above 50 s
	tick := time.Duration(scale * float64(heartbeat)).Truncate(time.Millisecond)
	return &member{Server: s, peers: peers, election: electionTicks * tick, others: map[uint64]sighting{}}
}

// extended multiplies a timeout by the time_scale setting if that is greater than 1.
func (m *member) extended(timeout time.Duration) time.Duration {
	return max(timeout, timeout/(electionTicks*heartbeat)*m.election)
}

func (m *member) raft() *etcdserver.EtcdServer { return m.etcd.Server }

func (m *member) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.extended(startTimeout))
	defer cancel()
	if err := m.prepare(); err != nil {
		return err
	}
	if err := m.boot(ctx); err != nil {
		return err
	}
	// Listen only now, so that peers' connections are refused at once while this member cannot
	// answer.
	if err := m.listen(); err != nil {
		return err
	}
	m.client = v3client.New(m.raft())
	m.client.KV = quorumKV{m.client.KV, m}
	m.beginTerm()
	m.running.Store(true)
	m.work.Go(m.watchLeader)
	m.work.Go(m.watchOthers)
	m.work.Go(m.watchDisk)
	m.work.Go(m.watchSyncs)
	m.work.Go(m.yield)
	return nil
}

// prepare does the setup that must precede the start of etcd.
func (m *member) prepare() (err error) {
	if err := checkAddress(m.peers.Address); err != nil {
		return err
	}
	if err := m.room.check(true); err != nil {
		return diskFull(err)
	}
	if m.record, err = m.config.share(); err != nil {
		return err
	}
	if m.security, err = m.issue(); err != nil {
		return fmt.Errorf("make the member's certificate: %w", err)
	}
	connections, err := transport.NewTransport(m.security, m.election)
	m.dialer = &http.Client{Transport: connections}
	return err
}

// boot starts etcd from the member's files, or joins the store if it has none yet.
func (m *member) boot(ctx context.Context) error {
	if !hasLog(m.config.files()) {
		return m.join(ctx)
	}
	starting.Lock()
	defer starting.Unlock()
	if err := m.launch(ctx, m.memberConfig()); err != nil {
		return err
	}
	ctx, cancel := m.bound(ctx)
	defer cancel()
	m.campaign(ctx)
	return m.Err()
}

// memberConfig is the configuration of a lone server, changed for one that has peers.
func (m *member) memberConfig() *embed.Config {
	c := m.etcdConfig()
	own := peerURL(m.peers.Address)
	// A member counts as started once it has published a name. The name is a key of InitialCluster.
	c.Name = "ciao-" + url.QueryEscape(m.peers.Name)
	c.InitialCluster = c.Name + "=" + own.String()
	c.ClusterState = embed.ClusterStateFlagExisting
	c.AdvertisePeerUrls = []url.URL{own}
	c.PeerTLSInfo = m.security
	c.ElectionMs = uint(m.election.Milliseconds())
	c.TickMs = c.ElectionMs / electionTicks
	c.PreVote = true
	c.SnapshotCatchUpEntries = catchUpEntries
	c.MaxLearners = maxLearners
	// etcd's check refuses even a learner while one of three voters is down, and every change for
	// 5 s after a connection is made. Promote and Remove protect the quorum instead.
	c.StrictReconfigCheck = false
	return c
}

func (m *member) soleVoter() bool {
	voters := m.voters()
	return len(voters) == 1 && voters[0] == m.ID()
}

// quit stops the server from within and records the reason. The server then uses neither the
// network nor the disk, but its owner must still close it.
func (m *member) quit(reason error) {
	m.stop(reason)
	go m.halt() // Close waits for it
}

// resign transfers leadership before a planned stop, which saves the others an election timeout.
func (m *member) resign() {
	if m.running.Load() && m.Err() == nil {
		_ = m.HandOver(m.ctx) // if it fails, they elect a leader
	}
}

func (m *member) shut() {
	if m.listener != nil {
		m.listener.Close()
	}
	if m.etcd == nil {
		return
	}
	m.dialer.CloseIdleConnections()
	m.reading.Lock()
	defer m.reading.Unlock()
	m.raft().HardStop() // Stop would wait 7 s for a handover that resign has already tried
}

func peerURL(address string) url.URL { return url.URL{Scheme: "https", Host: address} }

func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = url.Parse("https://" + address)
	}
	if err != nil || host == "" || port == "" {
		return fmt.Errorf("%q is not the address of a member of the store; give host:port: %w", address, cluster.ErrInvalid)
	}
	return nil
}
