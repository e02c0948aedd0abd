package mesh

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/require"
)

var (
	self  = cluster.MeshPeer{Address: netip.MustParseAddr("192.0.2.1"), Key: "own"}
	other = cluster.MeshPeer{Address: netip.MustParseAddr("192.0.2.2"), Key: "other"}
)

// machine runs keepers on a network that only records what it is given.
type machine struct {
	*Keeper
	t    *testing.T
	file string
	stop func()

	guard   sync.Mutex
	applied network.Mesh
	silent  bool // peers do not answer
}

func (m *machine) Apply(_ context.Context, wanted network.Mesh) (string, error) {
	m.guard.Lock()
	defer m.guard.Unlock()
	m.applied = wanted
	return self.Key, nil
}

func (m *machine) Unreached(_ context.Context, peers []netip.Addr) ([]netip.Addr, error) {
	m.guard.Lock()
	defer m.guard.Unlock()
	if slices.Contains(peers, self.Address) {
		m.t.Error("the node tests itself")
	}
	if m.silent {
		return peers, nil
	}
	return nil, nil
}

func (m *machine) setSilent(silent bool) {
	m.guard.Lock()
	defer m.guard.Unlock()
	m.silent = silent
}

// after returns the network and the report after some time.
func (m *machine) after(d time.Duration) (network.Mesh, cluster.MeshStatus) {
	time.Sleep(d)
	synctest.Wait()
	status, _ := m.Status()
	m.guard.Lock()
	defer m.guard.Unlock()
	return m.applied, status
}

func (m *machine) reboot() {
	m.stop()
	m.Keeper = Open(Config{File: m.file, Network: m})
	ctx, cancel := context.WithCancel(m.t.Context())
	var running sync.WaitGroup
	running.Go(func() { m.Run(ctx, nil, func() {}) })
	m.stop = func() { cancel(); running.Wait() }
}

func onMachine(t *testing.T, story func(*testing.T, *machine)) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t, file: filepath.Join(t.TempDir(), "mesh.json"), stop: func() {}}
		m.reboot()
		defer func() { m.stop() }()
		story(t, m)
	})
}

func at(version uint64, step cluster.Encryption) payload.Mesh {
	return payload.Mesh{Version: version, Encryption: step, Peers: []cluster.MeshPeer{self, other}}
}

func TestPreparationIsConfirmedOnlyAfterAllPeersAnswer(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.setSilent(true)
		m.Take(at(1, cluster.EncryptionPreparing))
		if _, status := m.after(time.Minute); status.Tested != 0 || status.Unreached != other.Address {
			t.Errorf("with a silent peer: %+v", status)
		}
		m.setSilent(false)
		if _, status := m.after(retryEvery); status.Tested != 1 || status.Unreached.IsValid() {
			t.Errorf("after its answer: %+v", status)
		}
		m.setSilent(true)
		m.Take(at(2, cluster.EncryptionPreparing))
		if _, status := m.after(0); status.Tested != 0 {
			t.Errorf("an old answer confirms a new version: %+v", status)
		}
	})
}

func TestEncryptionIsNeverUndone(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.Take(at(1, cluster.EncryptionOn))
		for name, event := range map[string]func(){
			"a reboot":                m.reboot,
			"a store from before":     func() { m.Take(payload.Mesh{Version: 2}) },
			"a store from the change": func() { m.Take(at(3, cluster.EncryptionSending)) },
			"a repeated join":         func() { require.NoError(t, Seed(m.file, cluster.EncryptionSending)); m.reboot() },
		} {
			m.after(0)
			event()
			if applied, _ := m.after(0); applied.Encryption != cluster.EncryptionOn || len(applied.Peers) != 2 {
				t.Errorf("after %s: %+v", name, applied)
			}
		}
	})
}

func TestNewNodeBeginsEncrypted(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		require.NoError(t, Seed(m.file, cluster.EncryptionOn))
		m.reboot()
		if applied, _ := m.after(0); applied.Encryption != cluster.EncryptionOn {
			t.Errorf("got %+v", applied)
		}
	})
}

func TestDamagedFileBlocksTunnelsUntilTheLeaderSpeaks(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		require.NoError(t, os.WriteFile(m.file, []byte(`{"version": 1, "encr`), 0o600))
		m.reboot()
		if applied, status := m.after(time.Minute); !applied.Blocked || status.Encryption != "" {
			t.Errorf("got %+v, and reported %+v", applied, status)
		}
		m.Take(payload.Mesh{Version: 1})
		m.after(0)
		m.reboot()
		if applied, _ := m.after(0); applied.Blocked {
			t.Error("they stay blocked")
		}
	})
}

func TestUnsavedStepIsNotConfirmed(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.Take(at(1, cluster.EncryptionPreparing))
		m.after(0)
		require.NoError(t, os.RemoveAll(filepath.Dir(m.file)))
		m.Take(at(2, cluster.EncryptionSending))
		if _, status := m.after(time.Minute); status.Encryption != cluster.EncryptionPreparing || status.Problem == "" {
			t.Errorf("without a disk: %+v", status)
		}
		require.NoError(t, os.Mkdir(filepath.Dir(m.file), 0o700))
		if _, status := m.after(retryEvery); status.Encryption != cluster.EncryptionSending || status.Problem != "" {
			t.Errorf("with the disk again: %+v", status)
		}
	})
}

func TestStorePortOpensWithoutALeader(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		for _, c := range []struct {
			connected bool
			after     time.Duration
			want      bool
		}{{true, time.Hour, false}, {false, leaderlessAfter / 2, false}, {false, leaderlessAfter, true}, {true, 0, false}} {
			m.SetConnected(c.connected)
			if applied, _ := m.after(c.after); applied.Leaderless != c.want {
				t.Errorf("%+v: got the opposite", c)
			}
		}
	})
}
