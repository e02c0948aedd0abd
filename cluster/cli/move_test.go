package cli_test

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// liveOutput can be read while a command writes to it.
type liveOutput struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *liveOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *liveOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// The test plays the control loop, so that the command sees each phase.
func TestMove(t *testing.T) {
	parallel(t)
	a := apiservertest.NewStill(t)
	become(t, a)
	a.AddMovableVolumes("data", apiservertest.Blue, apiservertest.Green)
	refuses(t, 2, strings.Fields("move db --volume data"), "either an instance")
	refuses(t, 2, strings.Fields("move db --bandwidth 50"), "--bandwidth", "unit")
	refuses(t, 2, strings.Fields("move db --max-pause 0s"), "--max-pause", "positive")
	refuses(t, 4, strings.Fields("move --volume data"), "--tenant", "blue (", "green (")
	refuses(t, 3, strings.Fields("--tenant blue move --volume data --to node-3"), `node "node-3"`, "did you mean")
	refuses(t, 4, strings.Fields("--tenant blue move --volume data --cancel"), "is not moving")
	if got := works(t, "__complete", "move", "db", "--to", ""); !strings.Contains(got, "node-2\n") {
		t.Errorf("--to completes to %q", got)
	}

	var stderr *liveOutput
	begin := func(ctx context.Context, flags string) (result func() said) {
		stderr = &liveOutput{}
		ended := make(chan said, 1)
		go func() {
			var out bytes.Buffer
			args := strings.Fields("--tenant blue move --volume data --to node-2 " + flags)
			code := execute(ctx, t, args, terminal.Streams{In: strings.NewReader(""), Out: &out, Err: stderr})
			ended <- said{out.String(), stderr.String(), code}
		}()
		return func() said { return <-ended }
	}
	expect := func(got said, code int, fragments ...string) {
		t.Helper()
		text := strings.Join(strings.Fields(got.out+got.err), " ")
		for _, fragment := range fragments {
			if got.code != code || !strings.Contains(text, fragment) {
				t.Fatalf("got exit code %d and %q, want %d and %q", got.code, text, code, fragment)
			}
		}
	}
	copying := func(m *cluster.Move) {
		m.Phase, m.Attempt, m.Attempts = cluster.MoveCopying, uuid.NewString(), 1
		m.Progress, m.Left = cluster.CopyProgress{Step: "pass 1", Done: 1 << 20, Total: 8 << 20}, cluster.Duration(7*time.Second)
	}
	awaitProgress := func() {
		a.Until("progress is printed", func() bool {
			return strings.Contains(stderr.String(), "copying: pass 1, 1.0 MiB of 8.0 MiB, 7s left\n")
		})
	}

	// A refusal is an error of the command even without --wait, and needs attention.
	result := begin(t.Context(), "")
	a.AdvanceMove(func(m *cluster.Move) {
		m.Phase, m.Cause, m.Reason, m.Finished = cluster.MoveFailed, cluster.CauseFull, "no room", time.Now()
	})
	expect(result(), 7, "the move of volume data failed: no room")
	status := func() string { return ciao(t, "--admin", "status").out }
	if !strings.Contains(status(), "show move") {
		t.Errorf("the status lacks the failed move: %s", status())
	}

	// Ctrl-C leaves the move running, and names the command that cancels it.
	ctx, interrupt := context.WithCancel(t.Context())
	result = begin(ctx, "--wait --bandwidth 50MiB/s")
	id := a.AdvanceMove(copying)
	awaitProgress()
	interrupt()
	expect(result(), 130, "`ciao --tenant blue move --cancel "+id+"`")
	expect(ciao(t, "list", "volumes"), 0, "it is moving to another node")
	expect(ciao(t, "show", "move", id), 0, "copying", "node-1", "node-2", "volume data", "50 MiB/s")
	if strings.Contains(status(), "show move") {
		t.Errorf("the status has a failed move that was repeated: %s", status())
	}
	if m := decode[api.Move](t, works(t, "--tenant", "blue", "move", "--cancel", id, "-o", "json")); !m.Cancelling {
		t.Fatalf("after --cancel: %+v", m)
	}
	a.AdvanceMove(func(m *cluster.Move) { m.Phase = cluster.MoveCancelled })

	result = begin(t.Context(), "--wait")
	a.AdvanceMove(copying)
	awaitProgress()
	a.AdvanceMove(func(m *cluster.Move) {
		m.Phase, m.Sent, m.Pause = cluster.MoveDone, 9<<20, cluster.Duration(250*time.Millisecond)
	})
	expect(result(), 0, "done", "9.0 MiB", "250ms")
	expect(ciao(t, "--admin", "list", "audit"), 0, "create-move", "cancel-move", "volume data")
}

func TestMoveToAnotherStorage(t *testing.T) {
	parallel(t)
	a := apiservertest.NewStill(t)
	become(t, a)
	a.AddCephVolume("data", apiservertest.Blue)
	refuses(t, 2, strings.Fields("move db --storage ceph"), "needs --volume")
	refuses(t, 2, strings.Fields("move --volume data --storage nfs"), "local or ceph")
	refuses(t, 2, strings.Fields("move --volume data --storage ceph"), "storage.ceph")
	if got := works(t, strings.Fields("move --volume data --storage local --timeout 1s")...); !strings.Contains(got, "storage local") {
		t.Errorf("it prints %q", got)
	}
	if got := works(t, strings.Fields("move --volume data --cancel")...); !strings.Contains(got, "cancelled") {
		t.Errorf("--cancel prints %q", got)
	}
}
