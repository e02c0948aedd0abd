package controller

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Each controller revokes before it has seen the other's list. One list must result that has all
// entries, because nodes are sent only one.
func TestConcurrentRevocationsAreMerged(t *testing.T) {
	for name, counts := range map[string][]int{"equal numbers": {1, 1}, "the first is ahead": {3, 1}, "the second is ahead": {1, 3}} {
		t.Run(name, func(t *testing.T) {
			db, err := memstore.Open(t.Context(), state.Schema(), nil)
			require.NoError(t, err)
			defer db.Close()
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
