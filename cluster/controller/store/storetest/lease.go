package storetest

import (
	"errors"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// testLeases checks that another store sees a lease age, but never faster than the clock, and that
// renewals are not transactions.
func testLeases(t *testing.T, s Shared) {
	holder, other, ctx := open(t, s), open(t, s), t.Context()
	before, since := other.Latest().Revision(), time.Now()
	lease, err := holder.Grant(ctx, time.Hour)
	require.NoError(t, err)
	age := func() time.Duration {
		age, err := other.Age(ctx, lease)
		require.NoError(t, err)
		if passed := time.Since(since); age > passed || passed > patience {
			t.Fatalf("the lease is %v old after %v", age, passed)
		}
		return age
	}
	for age() == 0 {
		wait.Sleep(ctx, 50*time.Millisecond)
	}
	since = time.Now()
	require.NoError(t, holder.Renew(ctx, lease))
	age()
	require.NoError(t, other.Sync(ctx))
	same(t, "revision", before, other.Latest().Revision())

	unknown := lease + 1<<20
	_, err = other.Age(ctx, unknown)
	if renewal := holder.Renew(ctx, unknown); !errors.Is(err, store.ErrNotFound) || !errors.Is(renewal, store.ErrNotFound) {
		t.Errorf("an unknown lease: its age: %v; its renewal: %v", err, renewal)
	}
}
