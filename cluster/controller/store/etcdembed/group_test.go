package etcdembed_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	patience = 2 * time.Minute
	// Tests that wait for an election use short timeouts, and retry operations that an unplanned
	// election interrupts. The other tests use long timeouts, which prevent such elections.
	brisk, steady = 1, 5
)

// eventually repeats try until it succeeds.
func eventually(t testing.TB, what string, try func() error) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

// expect returns nil if err has a class.
func expect(err, class error) error {
	if errors.Is(err, class) {
		return nil
	}
	return fmt.Errorf("got %v, want %v", err, class)
}

// newAddress is on a loopback address of its own, so that nobody takes it while a member is down.
func newAddress() string {
	return fmt.Sprintf("127.%d.%d.%d:18896", 1+rand.N(254), rand.N(256), 1+rand.N(254))
}

func peersAt(address string, scale float64) *etcdembed.Peers {
	key := func(purpose string) ([]byte, error) {
		sum := sha256.Sum256([]byte(purpose))
		return sum[:], nil
	}
	return &etcdembed.Peers{Name: address, Listen: address, Address: address, Key: key, TimeScale: scale}
}

// group is the members of one store.
type group struct {
	t         testing.TB
	scale     float64
	quota     int64
	directory func() string
	members   []*member
}

// member is one machine. Its server is the last one that was started.
type member struct {
	*etcdembed.Server
	g            *group
	dir, address string
}

func newGroup(t testing.TB, scale float64) *group {
	return &group{t: t, scale: scale, directory: func() string { return quickDirectory(t) }}
}

func (g *group) machine() *member {
	m := &member{g: g, dir: g.directory(), address: newAddress()}
	g.members = append(g.members, m)
	return m
}

// grow makes a lone store, shares it, and adds voters.
func (g *group) grow(voters int) []*member {
	g.t.Helper()
	first := g.machine()
	require.NoError(g.t, start(g.t, etcdembed.Config{Dir: first.dir}).Close())
	first.run()
	for range voters - 1 {
		first.promote(first.add(g.machine()).run())
	}
	return g.members
}

// leader waits for a raft leader, and returns it and the other members that run.
func (g *group) leader() (leader *member, followers []*member) {
	g.t.Helper()
	eventually(g.t, "a leader", func() error {
		leader, followers = nil, nil
		for _, m := range g.members {
			if m.Leads() && leader == nil {
				leader = m
			} else if m.Err() == nil {
				followers = append(followers, m)
			}
		}
		if leader == nil {
			return errors.New("there is none")
		}
		return nil
	})
	return leader, followers
}

func (m *member) config() etcdembed.Config {
	return etcdembed.Config{Dir: m.dir, QuotaBytes: m.g.quota, Peers: peersAt(m.address, m.g.scale), Log: testLog(m.g.t)}
}

func (m *member) start() *member {
	m.g.t.Helper()
	m.Server = start(m.g.t, m.config())
	return m
}

// run starts the member and waits until it is ready.
func (m *member) run() *member {
	m.g.t.Helper()
	ctx, cancel := context.WithTimeout(m.g.t.Context(), patience)
	defer cancel()
	require.NoError(m.g.t, m.start().Ready(ctx))
	return m
}

// add adds a learner, and prepares its directory.
func (m *member) add(learner *member) *member {
	t := m.g.t
	t.Helper()
	var id uint64
	eventually(t, "add a learner", func() (err error) {
		id, err = m.AddLearner(t.Context(), learner.address)
		return err
	})
	require.NoError(t, etcdembed.PrepareJoin(learner.dir, fmt.Sprint(id), m.Token(), []string{m.address}))
	return learner
}

func (m *member) promote(learner *member) {
	m.g.t.Helper()
	eventually(m.g.t, "promote", func() error { return m.Promote(m.g.t.Context(), learner.ID()) })
}

func (m *member) remove(other *member) {
	m.g.t.Helper()
	eventually(m.g.t, "remove", func() error { return m.Remove(m.g.t.Context(), other.ID()) })
}

// stopsWith waits until the member has stopped itself.
func (m *member) stopsWith(reason error) {
	m.g.t.Helper()
	eventually(m.g.t, "the member's end", func() error { return expect(m.Err(), reason) })
	<-m.Done()
}

func (m *member) write(ctx context.Context, path, value string) error {
	_, err := m.Backend().Commit(ctx, store.RawTx{Writes: []store.RawRow{{Path: path, Value: []byte(value)}}})
	return err
}

func (m *member) put(path, value string) {
	m.g.t.Helper()
	eventually(m.g.t, "write "+path, func() error { return m.write(m.g.t.Context(), path, value) })
}

// has checks a row in the member's own copy.
func (m *member) has(path, value string) {
	m.g.t.Helper()
	var rows []store.RawRow
	eventually(m.g.t, "read", func() (err error) {
		_, rows, err = dump(m.g.t.Context(), m.Backend())
		return err
	})
	if got := valueOf(rows, path); got != value {
		m.g.t.Errorf("%s has %s = %q, want %q", m.address, path, got, value)
	}
}

// outrun writes more entries than etcd keeps for members that are behind.
func outrun(t testing.TB, s *etcdembed.Server) {
	var writing sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for range 100 {
		writing.Go(func() {
			for n := 0; n < 53 && ctx.Err() == nil; {
				if _, err := s.Client().Put(ctx, "other", ""); err == nil {
					n++
				}
			}
		})
	}
	writing.Wait()
	require.NoError(t, ctx.Err())
}

func dump(ctx context.Context, b store.Backend) (_ store.Revision, rows []store.RawRow, _ error) {
	s, err := b.Snapshot(ctx)
	if err != nil {
		return 0, nil, err
	}
	for row, err := range s.Rows {
		if err != nil {
			return 0, nil, err
		}
		rows = append(rows, row)
	}
	return s.Revision, rows, nil
}

func valueOf(rows []store.RawRow, path string) string {
	for _, row := range rows {
		if row.Path == path {
			return string(row.Value)
		}
	}
	return ""
}
