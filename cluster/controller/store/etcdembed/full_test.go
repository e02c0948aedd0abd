package etcdembed_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/internal/require"
)

func putCounter(ctx context.Context, db *store.DB, c counter) error {
	_, err := db.Update(ctx, func(tx store.Tx) error { return counters.Put(tx, c) })
	return err
}

// recovers waits until the store takes an ordinary write.
func recovers(t *testing.T, s *etcdembed.Server, db *store.DB) {
	t.Helper()
	var err error
	for range 10 {
		_ = s.Tidy() // it fails if it meets the server's own maintenance
		if err = putCounter(t.Context(), db, counter{ID: "again"}); err == nil {
			return
		}
	}
	t.Fatalf("the store stays full: %v", err)
}

// TestQuota fills the quota with history, past the store's own checks, until etcd raises its alarm.
// The server then makes room.
func TestQuota(t *testing.T) {
	s := start(t, etcdembed.Config{Dir: quickDirectory(t), QuotaBytes: 10 << 20})
	db := openOn(t, s)
	fill := strings.Repeat("x", 500_000)
	for {
		_, err := s.Client().Put(t.Context(), "other", fill)
		if errors.Is(err, rpctypes.ErrNoSpace) {
			break
		}
		require.NoError(t, errors.Join(err, s.Move()))
	}
	recovers(t, s, db)
}

func TestRewritesDoNotFillTheQuota(t *testing.T) {
	require.Slow(t)
	s := start(t, etcdembed.Config{Dir: quickDirectory(t), QuotaBytes: 20 << 20})
	db := openOn(t, s)
	fill := strings.Repeat("x", 250_000)
	for n := range 160 {
		if err := errors.Join(putCounter(t.Context(), db, counter{"large", n, fill}), s.Move()); err != nil {
			t.Fatalf("after %d writes: %v", n, err)
		}
		_ = s.Tidy() // as in recovers
		if used, quota := db.Size(); used > quota/2 {
			t.Fatalf("after %d writes, %d of %d bytes are in use", n, used, quota)
		}
	}
}

// TestFullStoreSaysSoAndDeletes leaves an old revision beside each row, so that the compaction
// copies every page, and the file grows beyond the quota.
func TestFullStoreSaysSoAndDeletes(t *testing.T) {
	const quota, rowBytes = 20 << 20, 100_000
	const rows = quota*7/8/rowBytes + 1 // they alone make the store full, whatever is compacted
	s := start(t, etcdembed.Config{Dir: quickDirectory(t), QuotaBytes: quota})
	db := openOn(t, s)
	fill := strings.Repeat("x", rowBytes)
	for n := range rows {
		_, err := db.Update(store.MakingRoom(t.Context()), func(tx store.Tx) error {
			return errors.Join(counters.Put(tx, counter{fmt.Sprint(n), 0, fill}), counters.Put(tx, counter{"usage", n, ""}))
		})
		if err := errors.Join(err, s.Move()); err != nil {
			t.Fatalf("after %d rows: %v", n, err)
		}
	}
	_ = s.Tidy() // as in recovers
	if err := errors.Join(s.Move(), expect(db.Full(), store.ErrUnavailable)); err != nil {
		t.Error(err)
	}
	if err := putCounter(t.Context(), db, counter{ID: "more"}); !errors.Is(err, store.ErrUnavailable) || !strings.Contains(err.Error(), "store is full") {
		t.Errorf("a write to the full store: %v", err)
	}
	_, err := db.Update(store.MakingRoom(t.Context()), func(tx store.Tx) (err error) {
		for n := range rows / 2 {
			err = errors.Join(err, counters.Delete(tx, fmt.Sprint(n)))
		}
		return errors.Join(err, counters.Put(tx, counter{ID: "usage"}))
	})
	if err != nil {
		t.Fatalf("a write that makes room: %v", err)
	}
	recovers(t, s, db)
}

// A reader that is late, as on a busy machine, lets the file reach etcd's own limit with little
// data in it. A deletion must still succeed.
func TestDeleteAfterALateReader(t *testing.T) {
	s := start(t, etcdembed.Config{Dir: quickDirectory(t), QuotaBytes: 10 << 20})
	db := openOn(t, s)
	end := s.OpenReader()
	var err error
	for n := 0; err == nil; n++ {
		_, err = s.Client().Put(t.Context(), fmt.Sprint("other/", n), strings.Repeat("x", 100_000))
		err = errors.Join(err, s.Move())
		if _, _, size := s.Sizes(); size+100_000 >= 20<<20 {
			break
		}
	}
	end()
	require.NoError(t, putCounter(store.MakingRoom(t.Context()), db, counter{"usage", 0, strings.Repeat("x", 100_000)}))
}

func openOn(t *testing.T, s *etcdembed.Server) *store.DB {
	t.Helper()
	db, err := store.Open(t.Context(), s.Backend(), counterSchema, testLog(t))
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

// TestCompaction: history does not grow for ever, and the file shrinks when most of it is free.
func TestCompaction(t *testing.T) {
	require.Slow(t)
	s := start(t, etcdembed.Config{Dir: quickDirectory(t)})
	db := openOn(t, s)
	fill := strings.Repeat("x", 5000)
	for n := range 11_000 {
		if _, err := s.Client().Put(t.Context(), fmt.Sprint("other/", n%10), fill); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Sync(t.Context()); err != nil {
		t.Errorf("sync after what is not ours: %v", err)
	}
	require.NoError(t, s.Tidy())
	if first, last, _ := s.Sizes(); last-first > 6000 {
		t.Errorf("revisions %d to %d are kept", first, last)
	}
	if err := putCounter(t.Context(), db, counter{ID: "x"}); err != nil {
		t.Error(err)
	}
}

// smallDisk mounts a disk of a size.
func smallDisk(t *testing.T, size int) string {
	t.Helper()
	require.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("etcdembed-test", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		t.Skipf("mount: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// occupy fills a disk until only some bytes are free.
func occupy(t *testing.T, disk string, leave uint64) (free func()) {
	t.Helper()
	name := filepath.Join(disk, "filler")
	f, err := os.Create(name)
	require.NoError(t, err)
	for {
		var fs unix.Statfs_t
		require.NoError(t, unix.Statfs(disk, &fs))
		err := unix.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bavail*uint64(fs.Bsize)-leave))
		if err == nil {
			break
		}
		if !errors.Is(err, unix.ENOSPC) { // else somebody wrote in the meantime
			t.Fatal(err)
		}
	}
	require.NoError(t, f.Close())
	return func() {
		if err := os.Remove(name); err != nil {
			t.Error(err)
		}
	}
}

// TestDiskFull: writes are refused before etcd runs out of space, reads go on, and writes are
// accepted when space returns.
func TestDiskFull(t *testing.T) {
	disk := smallDisk(t, 256<<20)
	s := start(t, etcdembed.Config{Dir: filepath.Join(disk, "data")})
	db := openOn(t, s)
	require.NoError(t, putCounter(t.Context(), db, counter{ID: "before"}))
	free := occupy(t, disk, 20<<20)
	err := putCounter(t.Context(), db, counter{ID: "while"})
	if !errors.Is(err, store.ErrUnavailable) || !strings.Contains(err.Error(), "disk") {
		t.Errorf("full: %v", err)
	}
	t.Log(err)
	if err := db.View(t.Context(), func(r store.Reader) error { _, err := counters.Get(r, "before"); return err }); err != nil {
		t.Error(err)
	}
	free()
	if err := putCounter(t.Context(), db, counter{ID: "after"}); err != nil {
		t.Error(err)
	}
}

// TestDeleteOnAFullDisk: with no byte free, transactions that make room are committed,
// also after a new start; ordinary ones are refused until there is room for them and for the next
// time.
func TestDeleteOnAFullDisk(t *testing.T) {
	disk := smallDisk(t, 256<<20)
	config := etcdembed.Config{Dir: filepath.Join(disk, "data")}
	first := start(t, config)
	require.NoError(t, putCounter(t.Context(), openOn(t, first), counter{ID: "before"}))
	for range 2 {
		free := occupy(t, disk, 0)
		for _, s := range []*etcdembed.Server{first, nil} {
			if s == nil {
				require.NoError(t, first.Close())
				first = start(t, config)
			}
			db := openOn(t, first)
			for n := range 100 {
				if err := putCounter(store.MakingRoom(t.Context()), db, counter{"deleted", n, strings.Repeat("x", 1000)}); err != nil {
					t.Fatalf("what makes room, %d: %v", n, err)
				}
			}
			if err := putCounter(t.Context(), db, counter{ID: "while"}); !errors.Is(err, store.ErrUnavailable) || !strings.Contains(err.Error(), "is full") {
				t.Errorf("an ordinary write: %v", err)
			}
			if err := db.Full(); err == nil || !strings.Contains(err.Error(), "is full") {
				t.Errorf("the store says of its disk: %v", err)
			}
		}
		free()
		db := openOn(t, first)
		if err := errors.Join(db.Full(), putCounter(t.Context(), db, counter{ID: "after"})); err != nil {
			t.Error(err)
		}
	}
}

// TestDiskWithoutAnySpace leaves etcd no reserve: it fails, which ends the writer with a clear
// error and not with a crash; nothing acknowledged is lost, and with space it starts again.
func TestDiskWithoutAnySpace(t *testing.T) {
	disk := smallDisk(t, 256<<20)
	dir := filepath.Join(disk, "data")
	s := spawn(t, dir, 1)
	for range 200 {
		if !s.read() {
			t.Fatalf("writer ended: %s", s.said)
		}
	}
	free := occupy(t, disk, 1<<20)
	if err := s.wait(); err == nil {
		t.Error("writer goes on")
	}
	t.Logf("writer's last words: %s", s.said)
	// With nothing at all left the check before a write may be the first to see it.
	if !strings.Contains(s.said, "no space left") && !strings.Contains(s.said, "is full") {
		t.Errorf("last words: %s", s.said)
	}
	free()
	s.check(t, dir)
}

// TestDiskFullAfterWrites: what was acknowledged before somebody took the last of the disk is moved
// to the database all the same.
func TestDiskFullAfterWrites(t *testing.T) {
	disk := smallDisk(t, 256<<20)
	s := start(t, etcdembed.Config{Dir: filepath.Join(disk, "data")})
	db := openOn(t, s)
	fill := strings.Repeat("x", 100_000)
	for round := range 3 {
		for n := range 30 {
			require.NoError(t, putCounter(t.Context(), db, counter{fmt.Sprint(round, "-", n), n, fill}))
		}
		free := occupy(t, disk, 0)
		if err := s.Move(); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		free()
	}
}

// TestRestoreOnAFullDisk: a backup for which there is no room, at the beginning or in the middle,
// leaves the store as it was.
func TestRestoreOnAFullDisk(t *testing.T) {
	disk := smallDisk(t, 320<<20)
	dir := filepath.Join(disk, "data")
	restore(t, dir, "before", false)
	fill := strings.Repeat("x", 500_000)
	large := func(yield func(store.RawRow, error) bool) {
		for i := range 400 {
			row := store.RawRow{Path: fmt.Sprintf("counters/%04d", i), Value: fmt.Appendf(nil, `{"ID":"%04d","Fill":"%s"}`, i, fill)}
			if !yield(row, nil) {
				return
			}
		}
	}
	try := func(when string) {
		_, err := etcdembed.Restore(t.Context(), config(t, dir), large, true)
		t.Logf("%s: %v", when, err)
		if !errors.Is(err, store.ErrUnavailable) || !strings.Contains(err.Error(), "free some space") {
			t.Errorf("%s: %v", when, err)
		}
	}
	try("in the middle")
	free := occupy(t, disk, 20<<20)
	try("at the beginning")
	free()
	if ids := holds(t, dir); len(ids) != 1 || ids[0] != "before" {
		t.Errorf("the store holds %v", ids)
	}
	if left := names(t, dir); !slices.Equal(left, []string{"established", "etcd", "lock", "spare"}) {
		t.Errorf("left: %v", left)
	}
	restore(t, dir, "after", true)
}
