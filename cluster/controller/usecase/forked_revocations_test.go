package usecase

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Each controller revokes before it has seen the other's list. One list must result that has all
// entries, because nodes are sent only one.
func TestConcurrentRevocationsAreMerged(t *testing.T) {
	for name, counts := range map[string][]int{"equal numbers": {1, 1}, "the first is ahead": {3, 1}, "the second is ahead": {1, 3}} {
		t.Run(name, func(t *testing.T) {
			db := looptest.Open(t)
			authority, err := certs.NewAuthority("test", 0)
			require.NoError(t, err)
			watch := func() (*certs.Revocations, string) {
				file := filepath.Join(t.TempDir(), "revoked.pem")
				list, err := certs.WatchRevocations(file, authority.Certificate, slog.New(slog.DiscardHandler))
				require.NoError(t, err)
				return list, file
			}
			var controllers []*Controller
			var revoked []*certs.Pair
			for _, count := range counts {
				list, file := watch()
				c, err := New(Config{Store: db, Authority: authority, Revocations: list, RevokedFile: file})
				require.NoError(t, err)
				controllers = append(controllers, c)
				for range count {
					pair, err := authority.Issue(certs.User("ann", "t1"))
					require.NoError(t, err)
					require.NoError(t, authority.Revoke(file, pair.Certificate.SerialNumber))
					revoked = append(revoked, pair)
				}
			}
			for range 4 {
				for _, c := range controllers {
					_, err := c.shareRevocations(t.Context())
					require.NoError(t, err)
				}
			}
			for _, sent := range [][]byte{storedRevocations(db.Latest()), controllers[0].revocations.List(), controllers[1].revocations.List()} {
				node, _ := watch()
				require.NoError(t, node.Take(sent))
				for i, pair := range revoked {
					if node.Check(pair.Certificate) == nil {
						t.Errorf("revocation %d is lost", i)
					}
				}
			}
		})
	}
}

// refusing is a store without a quorum.
type refusing struct{ store.Store }

func (refusing) Update(context.Context, func(store.Tx) error) (store.Revision, error) {
	return 0, store.ErrUnavailable
}

// The machine that has acknowledged a revocation may die at once.
func TestAcknowledgedRevocationIsStored(t *testing.T) {
	one, other := twoControllers(t)
	require.NoError(t, one.update(t.Context(), func(tx store.Tx) error {
		return errors.Join(state.Controllers.Put(tx, cluster.Controller{Node: "one"}), state.Controllers.Put(tx, cluster.Controller{Node: "other"}))
	}))
	ann, err := issueOperator(t, one, "ann", 0)
	require.NoError(t, err)
	id := ssntp.NewID()
	node, err := one.authority.Issue(certs.Node(id, ssntp.RoleAgent))
	require.NoError(t, err)
	_, err = one.RevokeUsers(t.Context(), RevokeRequest{Refs: []string{"ann"}})
	require.NoError(t, err)
	require.NoError(t, other.RevokeIdentity(id.String())) // before it has seen the first list

	survivor, err := certs.WatchRevocations(filepath.Join(t.TempDir(), "revoked.pem"), one.authority.Certificate, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	require.NoError(t, survivor.Take(storedRevocations(one.store.Latest())))
	if survivor.Check(ann) == nil || survivor.Check(node.Certificate) == nil {
		t.Error("the store's list lacks a revocation")
	}
	_, err = issueOperator(t, one, "bob", 0)
	require.NoError(t, err)
	one.store = refusing{one.store}
	if _, err := one.RevokeUsers(t.Context(), RevokeRequest{Refs: []string{"bob"}}); !errors.Is(err, cluster.ErrUnavailable) {
		t.Errorf("without a quorum: %v", err)
	}
}
