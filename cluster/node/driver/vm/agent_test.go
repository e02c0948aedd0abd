package vm

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/drivertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// fakeAgent simulates the guest agent.
type fakeAgent struct {
	frozen atomic.Bool
	answer atomic.Pointer[string] // to a freeze, which happens anyway
}

func withAgent(instance *driver.Instance) {
	instance.Spec.Snapshot = &cluster.SnapshotOptions{GuestAgent: true}
}

func newFakeAgent(t *testing.T, c carrier) *fakeAgent {
	t.Helper()
	file, err := c.listen(agentFile)
	require.NoError(t, err)
	defer file.Close()
	listener, err := net.FileListener(file)
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	a := new(fakeAgent)
	a.answers(`{"return": 1}`)
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			a.serve(conn)
		}
	}()
	return a
}

func (a *fakeAgent) answers(text string) { a.answer.Store(&text) }

func (a *fakeAgent) serve(conn net.Conn) {
	defer conn.Close()
	io.WriteString(conn, "{\"return\": 7}\n{\"retu") // for an earlier connection
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		var request struct {
			Execute   string
			Arguments struct{ ID int }
		}
		json.Unmarshal(bytes.TrimPrefix(lines.Bytes(), []byte{agentDelimiter}), &request)
		switch request.Execute {
		case "guest-sync-delimited":
			fmt.Fprintf(conn, "\xff{\"return\": %d}\n", request.Arguments.ID)
		case "guest-fsfreeze-freeze":
			a.frozen.Store(true)
			fmt.Fprintln(conn, *a.answer.Load())
		case "guest-fsfreeze-thaw":
			a.frozen.Store(false)
			fmt.Fprintln(conn, `{"return": 1}`)
		}
	}
}

func TestGuestAgent(t *testing.T) {
	require.Slow(t)
	c := newCounter(t, t.TempDir(), withAgent)
	c.copies.GuestAgent = true
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := c.dialAgent(ctx, c.carrier(c.instance.ID)); err == nil {
		t.Error("a guest without an agent answers")
	}
	guest := newFakeAgent(t, c.carrier(c.instance.ID))
	c.copies.Paused = func(context.Context) error {
		if !guest.frozen.Load() {
			t.Error("the guest is not frozen in the pause")
		}
		return nil
	}
	c.advances(t, 0)
	for _, answer := range []string{
		`{"error": {"desc": "\u001b[2J` + strings.Repeat("x", 5000) + `"}}`, `{"return": "` + strings.Repeat("x", 1<<20), "nonsense", "{}", "",
	} {
		if guest.answers(answer); answer == "" {
			c.copies.MaxPause = 100 * time.Millisecond
		}
		_, err := c.CopyDisks(t.Context(), c.instance.ID, c.copies)
		if !errors.Is(err, cluster.ErrConflict) || len(err.Error()) > 400 || strings.Contains(err.Error(), "\x1b") || guest.frozen.Load() {
			t.Errorf("after the answer %.20q: %.500v; frozen: %t", answer, err, guest.frozen.Load())
		}
		c.untouched(t)
	}
}

// copyOrder describes a copy by a launcher that may kill itself.
type copyOrder struct {
	Disks []driver.DiskCopy
	Dies  string // in the "mirror" or the "pause"
}

func (o copyOrder) run(ctx context.Context, d *Driver, id string) error {
	dies := func(step string) error {
		if step == o.Dies {
			syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {}
		}
		return nil
	}
	_, err := d.CopyDisks(ctx, id, driver.DiskCopies{
		Disks:      o.Disks,
		GuestAgent: true,
		Paused:     func(context.Context) error { return dies("pause") },
		Report:     func(cluster.CopyProgress) { dies("mirror") },
	})
	return err
}

// The launcher is killed in each phase, at many points in time. The next launcher's monitor, or the
// next copy, must clean up completely.
func TestKilledWhileCopying(t *testing.T) {
	require.Slow(t)
	directory, _ := require.Disk(t, 300<<20)
	c := newCounter(t, directory, withAgent)
	machine := c.carrier(c.instance.ID)
	guest := newFakeAgent(t, machine)
	self, err := os.Executable()
	require.NoError(t, err)
	strike := func(dies string, moment time.Duration) time.Duration {
		description, err := json.Marshal(order{
			Mark: c.mark, Instances: directory, Steps: []string{"copy"}, Instance: c.instance, Copy: copyOrder{c.copies.Disks, dies},
		})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), moment) // varying this timing is the purpose of the test
		defer cancel()
		launcher := exec.CommandContext(ctx, self)
		launcher.Env, launcher.Stderr = append(os.Environ(), launcherEnvironment+"="+string(description)), os.Stderr
		begun := time.Now()
		if launcher.Run(); launcher.ProcessState.ExitCode() > 0 {
			t.Fatal("the copy failed")
		}
		return time.Since(begun)
	}
	clean := func() {
		t.Helper()
		if c.untouched(t); guest.frozen.Load() || machine.copyStage() != untouched {
			t.Errorf("frozen: %t; stage %d", guest.frozen.Load(), machine.copyStage())
		}
	}
	const moments = 16
	whole, last := strike("", time.Hour), 0
	for k := range moments {
		strike("", whole*time.Duration(k+1)/moments)
		c.recoverCopy(t.Context(), machine)
		clean()
	}
	for _, phase := range []string{"mirror", "pause"} {
		strike(phase, time.Hour)
		last = c.advances(t, last)
		clean()
	}
	if strike("pause", time.Hour); !guest.frozen.Load() {
		t.Fatal("the guest is not frozen")
	}
	c.trial.Lock() // the guest must not wait for the test of KVM
	c.attended(t)
	for deadline := time.Now().Add(drivertest.Patience); machine.copyStage() != untouched && time.Now().Before(deadline); {
		time.Sleep(20 * time.Millisecond)
	}
	c.trial.Unlock()
	clean()
	c.advances(t, last)
}
