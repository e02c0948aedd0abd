package etcdembed_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/internal/require"
)

// scribble makes random transactions, of which some lose a comparison or change nothing.
func scribble(t *testing.T, s *etcdembed.Server, random *rand.Rand) {
	t.Helper()
	for n := range 60 {
		var c store.RawTx
		for _, key := range random.Perm(8)[:2] {
			row := store.RawRow{Path: fmt.Sprint("t/", key)}
			if random.IntN(2) == 0 {
				row.Value = fmt.Append(nil, n)
			}
			c.Writes = append(c.Writes, row)
		}
		if random.IntN(2) == 0 {
			c.Compares = []store.Compare{{Path: fmt.Sprint("t/", random.IntN(8))}}
		}
		if _, err := s.Backend().Commit(t.Context(), c); err != nil && !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrUnavailable) {
			t.Fatal(err)
		}
	}
}

// TestReadStopped puts an older database beside the log, as a kill leaves it, and expects the rows
// and revisions that the server had.
func TestReadStopped(t *testing.T) {
	ctx, random, c := t.Context(), rand.New(rand.NewPCG(1, 2)), config(t, quickDirectory(t))
	_, err := etcdembed.ReadStopped(c)
	require.NoError(t, expect(err, store.ErrNotFound))
	s := start(t, c)
	scribble(t, s, random)
	require.NoError(t, shared{s}.Compact(ctx))
	scribble(t, s, random)
	_, err = etcdembed.ReadStopped(c)
	require.NoError(t, expect(err, store.ErrConflict))
	require.NoError(t, s.Close())
	database := filepath.Join(c.Dir, "etcd/member/snap/db")
	older, err := os.ReadFile(database)
	require.NoError(t, err)

	s = start(t, c)
	scribble(t, s, random)
	_, err = s.Client().Put(ctx, "maintenance", "")
	require.NoError(t, err)
	require.NoError(t, s.RaiseAlarm(ctx))
	scribble(t, s, random)
	_, err = s.Client().AlarmDisarm(ctx, &clientv3.AlarmMember{MemberID: s.ID(), Alarm: pb.AlarmType_NOSPACE})
	require.NoError(t, err)
	scribble(t, s, random)
	wantRevision, want, err := dump(ctx, s.Backend())
	require.NoError(t, errors.Join(err, s.Close(), os.WriteFile(database, older, 0o600)))

	b, err := etcdembed.ReadStopped(c)
	require.NoError(t, err)
	revision, got, err := dump(ctx, b)
	if diff := cmp.Diff(want, got); err != nil || diff != "" || revision != wantRevision || len(want) == 0 {
		t.Errorf("revision %d, want %d; %v; rows (-want +got): %s", revision, wantRevision, err, diff)
	}
	if after, err := os.ReadFile(database); err != nil || !bytes.Equal(after, older) {
		t.Errorf("the database was changed (%v)", err)
	}
	require.NoError(t, os.Truncate(database, 8192))
	if _, err := etcdembed.ReadStopped(c); err == nil {
		t.Error("a database that was cut off is read")
	}
}
