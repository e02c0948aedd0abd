package restic_test

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/internal/require"
)

// restic reads its input only when it has its lock, and no pipe holds this much.
const beyondPipe = 2 << 20

// hold returns when a backup has its lock. kill ends it, and leaves the lock as a killed launcher
// would.
func hold(t *testing.T, r *restic.Repository, directory string) (kill func()) {
	ctx, cancel := context.WithCancel(t.Context())
	locked, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := r.BackupStream(ctx, "disk.raw", 1<<30, nil, func(ctx context.Context, w io.Writer) error {
			if _, err := w.Write(make([]byte, beyondPipe)); err == nil {
				close(locked)
			}
			<-ctx.Done()
			return ctx.Err()
		}, nil)
		ended <- err
	}()
	select {
	case <-locked:
	case err := <-ended:
		t.Fatal(err)
	}
	return func() {
		before, saved := locksIn(directory), t.TempDir()
		require.NoError(t, os.CopyFS(saved, os.DirFS(directory+"/locks")))
		cancel()
		if <-ended; locksIn(directory) != before-1 {
			t.Errorf("a cancelled run has left %d of %d locks", locksIn(directory), before)
		}
		require.NoError(t, errors.Join(os.RemoveAll(directory+"/locks"), os.Rename(saved, directory+"/locks")))
	}
}

func locksIn(directory string) int {
	locks, _ := os.ReadDir(directory + "/locks")
	return len(locks)
}

func TestLocksOfKilledRuns(t *testing.T) {
	t.Parallel()
	config, settings := restictest.Config(t), restictest.Directory(t)
	r := open(t, restic.New(config), settings)
	hold(t, r, settings.Address)()
	kill := hold(t, r, settings.Address)
	expect(t, "a running backup", r.Prune(t.Context()), restic.ErrLocked)
	if kill(); locksIn(settings.Address) != 2 {
		t.Fatalf("two killed runs have left %d locks", locksIn(settings.Address))
	}
	require.NoError(t, open(t, restic.New(config), settings).Prune(t.Context())) // after a restart
	if n := locksIn(settings.Address); n != 0 {
		t.Errorf("%d locks are left", n)
	}
}

func TestLocksOfOtherNodes(t *testing.T) {
	t.Parallel()
	settings := restictest.Directory(t)
	hold(t, open(t, restictest.Runner(t), settings), settings.Address)()
	other, stranger := restictest.Runner(t), settings
	stranger.ID = "another cluster's"
	expect(t, "another cluster's lock", open(t, other, stranger).Prune(t.Context()), restic.ErrLocked)

	waiting := errors.New("waiting")
	ctx, cancel := context.WithCancelCause(t.Context())
	other.OnWait(func() { cancel(waiting) }, false)
	if err := open(t, other, settings).Prune(ctx); !errors.Is(err, waiting) || locksIn(settings.Address) != 1 {
		t.Errorf("it has not waited for the other node's lease: %v", err)
	}
	other.OnWait(func() {}, true)
	require.NoError(t, open(t, other, settings).Prune(t.Context()))
}

func TestLockOfAUsersRestic(t *testing.T) {
	t.Parallel()
	settings := restictest.Directory(t)
	r := open(t, restictest.Runner(t), settings)
	theirs := restictest.Command(t, settings.Address, "backup", "--host", restic.Host, "--stdin")
	input, err := theirs.StdinPipe()
	require.NoError(t, errors.Join(err, theirs.Start()))
	_, err = input.Write(make([]byte, beyondPipe))
	require.NoError(t, err)
	hold(t, r, settings.Address)()
	expect(t, "a live lock", r.Prune(t.Context()), restic.ErrLocked)
	require.NoError(t, errors.Join(input.Close(), theirs.Wait()))
	require.NoError(t, r.Prune(t.Context()))
}
