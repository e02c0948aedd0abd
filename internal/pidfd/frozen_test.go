package pidfd

import (
	"context"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestOnlyAFrozenProcessIsKilled(t *testing.T) {
	// It sleeps in a read, and has a handler for SIGCHLD.
	idle := exec.CommandContext(t.Context(), "bash", "-c", "trap : CHLD; echo; while :; do read -r; done")
	_, err := idle.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	ready, err := idle.StdoutPipe()
	if err == nil {
		err = idle.Start()
	}
	if err == nil {
		_, err = ready.Read(make([]byte, 1))
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	woken := 0
	send := func(signal syscall.Signal) error {
		if woken++; woken == 2*frozenLooks {
			cancel()
		}
		return idle.Process.Signal(signal)
	}
	if KillIfFrozen(ctx, idle.Process.Pid, send, 150*time.Millisecond) {
		t.Fatal("an idle process was killed")
	}
	if err := idle.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if !KillIfFrozen(t.Context(), idle.Process.Pid, send, 10*time.Millisecond) || idle.Wait() == nil {
		t.Error("a frozen process was not killed")
	}
}
