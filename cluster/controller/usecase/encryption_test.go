package usecase

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/survey"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

func (n *fakeNode) meshStatus() (status cluster.MeshStatus) {
	if status.Encryption = n.mesh.Encryption; status.Encryption != "" {
		status.Key = "key of " + n.id
	}
	if status.Encryption == cluster.EncryptionPreparing && n.closedPort {
		status.Unreached = netip.AddrFrom4([4]byte{198, 51, 100, 1})
	} else if status.Encryption == cluster.EncryptionPreparing {
		status.Tested = n.mesh.Version
	}
	return status
}

func (w *world) encryption() cluster.Encryption { return state.EncryptionOf(w.db.Latest()).Step }

// untilEncrypted waits until all connected nodes drop clear text, and have that many peers.
func (w *world) untilEncrypted(peers int) {
	w.t.Helper()
	w.until("all nodes encrypt", func() (all bool) {
		w.fake.with(func() {
			all = true
			for _, n := range w.fake.nodes {
				all = all && (!n.connected || n.mesh.Encryption == cluster.EncryptionOn && len(n.mesh.Peers) == peers)
			}
		})
		return all
	})
}

// clusterConcern returns the status's entry about the whole cluster; empty if there is none.
func (w *world) clusterConcern() string {
	machines := survey.Machines{Node: func(cluster.Node) *cluster.Concern { return nil }}
	for _, e := range (survey.Survey{Store: w.db.Latest(), Now: time.Now()}).Report(state.Operator, machines).Entries {
		if e.Kind == "cluster" {
			return e.Text()
		}
	}
	return ""
}

// No node may be a step ahead of another by more than the other can take, whichever frames are
// lost.
func TestEncryptionTakesOneStepAtATime(t *testing.T) {
	for seed := range uint64(10) {
		inWorld(t, func(w *world) {
			w.readyNode(2)
			w.readyNode(3)
			random := rand.New(rand.NewPCG(seed, 0))
			w.fake.with(func() {
				w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
					for _, a := range w.fake.nodes {
						for _, b := range w.fake.nodes {
							known := slices.ContainsFunc(b.mesh.Peers, func(p cluster.MeshPeer) bool { return p.Address == a.underlay })
							if a.mesh.Encryption.Encrypts() && !known || a.mesh.Encryption == cluster.EncryptionOn && !b.mesh.Encryption.Encrypts() {
								t.Errorf("seed %d: one node has %+v, and another %+v", seed, a.mesh, b.mesh)
							}
						}
					}
					return (f.Operand == ssntp.Ready || f.Operand == ssntp.Configure && decoded[payload.Configure](f).Mesh != nil) && random.IntN(4) == 0
				}
			})
			require.NoError(t, w.c.SetEncryption(w.ctx, true))
			w.untilEncrypted(3)
		})
	}
}

func TestEncryptionWaitsForEveryNode(t *testing.T) {
	for says, spoil := range map[string]func(w *world, n *fakeNode, spoiled bool){
		"is not connected": func(w *world, n *fakeNode, spoiled bool) {
			if spoiled {
				w.fake.disconnect(n.id)
			} else {
				w.fake.reconnect(n.id)
			}
		},
		"upgrade ciao there": func(w *world, n *fakeNode, spoiled bool) {
			w.install(n.id, map[bool]cluster.Feature{true: cluster.FeatureMesh}[spoiled])
		},
		"from node-01 at 198.51.100.1; allow UDP port 8891": func(w *world, n *fakeNode, spoiled bool) {
			w.fake.with(func() { n.closedPort = spoiled; w.fake.announce(n) })
		},
	} {
		inWorld(t, func(w *world) {
			id := w.readyNode(2)
			var second *fakeNode
			w.fake.with(func() { second = w.fake.nodes[id] })
			spoil(w, second, true)
			require.NoError(t, w.c.SetEncryption(w.ctx, true))
			time.Sleep(time.Minute)
			if got := w.clusterConcern(); w.encryption() != cluster.EncryptionPreparing || !strings.Contains(got, "node node-02") || !strings.Contains(got, says) {
				t.Errorf("the cluster is %q, and says %q; want %q", w.encryption(), got, says)
			}

			require.NoError(t, w.c.SetEncryption(w.ctx, false))
			if got := w.clusterConcern(); w.encryption() != "" || got != "" {
				t.Errorf("after cancelling, the cluster is %q, and says %q", w.encryption(), got)
			}
			require.NoError(t, w.c.SetEncryption(w.ctx, true))
			spoil(w, second, false)
			w.untilEncrypted(2)
		})
	}
}

func TestEncryptionStaysOn(t *testing.T) {
	inWorld(t, func(w *world) {
		second := w.readyNode(2)
		require.NoError(t, w.c.SetEncryption(w.ctx, true))
		w.untilEncrypted(2)
		if err := w.c.SetEncryption(w.ctx, false); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("turning it off: %v", err)
		}
		w.refuses(JoinRequest{Secret: w.secret(0), Name: "old", CSR: newCSR(t)}, cluster.ErrConflict, "upgrade it first")

		_, err := w.db.Update(w.ctx, func(tx store.Tx) error { return state.Encryptions.Put(tx, state.EncryptionRow{}) }) // as in an earlier backup
		require.NoError(t, err)
		w.until("the store has caught up with the nodes", func() bool { return w.encryption() == cluster.EncryptionOn })

		w.fake.disconnect(second)
		w.untilNode(second, cluster.NodeMissing)
		require.NoError(t, w.c.DeleteNode(w.ctx, second))
		w.untilEncrypted(1)
	})
}

func TestRevokedNodeLeavesTheMesh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.revokedFile = filepath.Join(t.TempDir(), "revoked.pem")
		w.open(w.memory.Backend())
		w.lead()
		defer w.close()
		w.readyNode(1)
		stolen := w.readyNode(2)
		require.NoError(t, w.c.SetEncryption(w.ctx, true))
		w.untilEncrypted(2)
		if _, err := w.c.RevokeNode(w.ctx, stolen, false); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("a connected node without force: %v", err)
		}
		w.fake.disconnect(stolen)
		w.untilNode(stolen, cluster.NodeMissing)
		before, err := state.Nodes.Get(w.db.Latest(), stolen)
		require.NoError(t, err)
		_, err = w.c.RevokeNode(w.ctx, stolen, false)
		require.NoError(t, err)
		w.untilEncrypted(1)

		w.fake.with(func() {
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
				if f.Operand == ssntp.Configure && decoded[payload.Configure](f).Mesh != nil {
					t.Error("a backup from before the theft changes the mesh")
				}
				return false
			}
		})
		_, err = w.db.Update(w.ctx, func(tx store.Tx) error { return state.Nodes.Put(tx, before) })
		require.NoError(t, err)
		w.until("the node is marked again", func() bool { n, _ := w.c.Node(w.ctx, stolen); return n.Revoked })
		time.Sleep(time.Minute)
	})
}

func TestAddressesOfJoiningMachines(t *testing.T) {
	ip := netip.MustParseAddr
	inWorld(t, func(w *world) {
		request := func(name string, address JoinAddress) JoinRequest {
			return JoinRequest{Secret: w.secret(0), Name: name, CSR: newCSR(t), Address: address}
		}
		w.untilNode(w.fake.order[0], cluster.NodeReady)
		w.refuses(request("twin", JoinAddress{Own: ip("198.51.100.1"), Seen: ip("203.0.113.2"), Local: true}), cluster.ErrConflict, "ciao init --public-address")
		w.refuses(request("typo", JoinAddress{Own: ip("203.0.113.9"), Seen: ip("203.0.113.2"), Public: true}), cluster.ErrConflict, "sees this machine at 203.0.113.2")

		translated := JoinAddress{Own: ip("10.0.0.5"), Seen: ip("203.0.113.3"), Local: true}
		if joined := w.joins(request("private", translated)); joined.Public.IsValid() || joined.Exposed || w.clusterConcern() != "" {
			t.Errorf("in a private network, it joined as %+v", joined)
		}
		if joined := w.joins(request("public", JoinAddress{Own: ip("203.0.113.2"), Seen: ip("203.0.113.2"), Public: true})); !joined.Exposed {
			t.Error("a public address causes no warning")
		}
		if joined := w.joins(request("next", translated)); joined.Public != translated.Seen {
			t.Errorf("beside a public node, its public address is %v", joined.Public)
		}
		unreachable := translated
		unreachable.Probe = func(context.Context) error { return state.Conflictf("no answer") }
		w.refuses(request("hidden", unreachable), cluster.ErrConflict, "no answer")
		if _, err := w.c.Node(w.ctx, "hidden"); err == nil {
			t.Error("a refused machine has become a node")
		}
		renumbered := request("renumbered", JoinAddress{Own: ip("203.0.113.4"), Seen: ip("203.0.113.4"), Public: true})
		w.joins(renumbered)
		renumbered.Address = JoinAddress{Own: ip("203.0.113.4"), Seen: ip("203.0.113.40")}
		w.refuses(renumbered, cluster.ErrConflict, "add --public-address 203.0.113.40")
		if members := state.MeshOf(w.db.Latest()).Members; !slices.Contains(members, translated.Seen) {
			t.Errorf("before its launcher connects, the members are %v", members)
		}

		if got := w.clusterConcern(); !strings.Contains(got, "not encrypted") {
			t.Errorf("the status says %q", got)
		}
		require.NoError(t, w.c.SetEncryption(w.ctx, false))
		if got := w.clusterConcern(); got != "" {
			t.Errorf("after the operator has declined, the status says %q", got)
		}
	})
}
