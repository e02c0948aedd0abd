package etcdembed_test

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"

	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/internal/require"
)

// The variables make a copy of the test binary a member.
const (
	memberDir     = "ETCDEMBED_TEST_MEMBER_DIR"
	memberAddress = "ETCDEMBED_TEST_MEMBER_ADDRESS"
)

// runMember runs a member until it fails.
func runMember(dir, address string) error {
	fmt.Println("starting")
	ctx := context.Background()
	s, err := etcdembed.Start(ctx, etcdembed.Config{Dir: dir, Peers: peersAt(address, brisk), Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		err = s.Ready(ctx)
	}
	if err != nil {
		return err
	}
	<-s.Done()
	return s.Err()
}

// command runs the member in a process that is killed when the test ends.
func (m *member) command() *exec.Cmd {
	self, err := os.Executable()
	require.NoError(m.g.t, err)
	cmd := exec.CommandContext(m.g.t.Context(), self)
	cmd.Env = append(os.Environ(), memberDir+"="+m.dir, memberAddress+"="+m.address)
	cmd.Stderr = os.Stderr
	return cmd
}

// interrupt starts the member in processes that are killed at later and later moments.
func (m *member) interrupt() {
	t := m.g.t
	t.Helper()
	for limit := 4 * time.Millisecond; limit < 300*time.Millisecond; limit = limit * 3 / 2 {
		cmd := m.command()
		pipe, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		lines := bufio.NewScanner(pipe)
		lines.Scan()
		// The moment is random on purpose: nothing can be waited for.
		time.AfterFunc(limit/2+rand.N(limit/2), func() { cmd.Process.Kill() })
		for lines.Scan() {
			t.Errorf("the member has %s", lines.Text())
		}
		cmd.Wait()
	}
}

func TestReplicatedKilledWhileSharingAndJoining(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g := newGroup(t, brisk)
	first, second := g.machine(), g.machine()
	first.Server = start(t, etcdembed.Config{Dir: first.dir})
	first.put("t/old", "1")
	require.NoError(t, first.Close())
	first.interrupt()
	first.run().add(second).interrupt()
	first.promote(second.run())
	second.has("t/old", "1")
}

// The removal must not wait for a blocked write to time out, so the test disables that timeout. It
// is a global variable, so the test is not parallel.
func TestReplicatedRemovesAMemberThatDoesNotRead(t *testing.T) {
	require.Slow(t)
	rafthttp.ConnWriteTimeout = time.Hour
	t.Cleanup(func() { rafthttp.ConnWriteTimeout = rafthttp.DefaultConnWriteTimeout })
	g := newGroup(t, brisk)
	first := g.grow(1)[0]
	frozen := first.add(g.machine()).run()
	require.NoError(t, frozen.Close())
	process := frozen.command()
	require.NoError(t, process.Start())
	t.Cleanup(func() { process.Wait() })
	first.promote(frozen)
	first.promote(first.add(g.machine()).run()) // needs the process's vote, so it is connected

	require.NoError(t, process.Process.Signal(syscall.SIGSTOP))
	for range 32 { // more than the socket buffers hold
		first.put("t/large", strings.Repeat("x", 512<<10))
	}
	first.remove(frozen)
	first.put("t/after", "1")
}
