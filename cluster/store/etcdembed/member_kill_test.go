package etcdembed_test

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/store/etcdembed"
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

// interrupt starts the member in processes that are killed at later and later moments.
func (m *member) interrupt() {
	t := m.g.t
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	for limit := 4 * time.Millisecond; limit < 300*time.Millisecond; limit = limit * 3 / 2 {
		cmd := exec.CommandContext(t.Context(), self)
		cmd.Env = append(os.Environ(), memberDir+"="+m.dir, memberAddress+"="+m.address)
		cmd.Stderr = os.Stderr
		pipe, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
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
	must(t, first.Close())
	first.interrupt()
	first.run().add(second).interrupt()
	first.promote(second.run())
	second.has("t/old", "1")
}
