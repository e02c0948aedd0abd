package container

import (
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// A shim without its container is ended, and the shim of another container is not.
func TestLoneShim(t *testing.T) {
	mine, other := strings.Repeat("a", 64), strings.Repeat("b", 64)
	ended, lives := likeShim(t, mine), likeShim(t, other)
	d := &Driver{connection: &connection{log: slog.New(slog.DiscardHandler)}}
	was, err := d.endOrphan(t.Context(), mine)
	if !was || err != nil {
		t.Fatalf("what was left: %v, %v", was, err)
	}
	status, killed := (<-ended).Sys().(syscall.WaitStatus)
	if !killed || status.Signal() != syscall.SIGKILL {
		t.Errorf("the shim ended with %v", status)
	}
	select {
	case <-lives:
		t.Error("another container's shim was ended")
	default:
	}
	if was, err = d.endOrphan(t.Context(), mine); was || err != nil {
		t.Errorf("left afterwards: %v, %v", was, err)
	}
}

// likeShim runs a process that has the arguments of a shim. It is waited for, as containerd would.
func likeShim(t *testing.T, containerID string) (ended <-chan *os.ProcessState) {
	t.Helper()
	shim := exec.Command("/bin/sh")
	shim.Args = []string{"containerd-shim-runc-v2", "-c", "while :; do sleep 1; done", "-namespace", "moby", "-id", containerID}
	shim.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := shim.Start(); err != nil {
		t.Fatal(err)
	}
	states := make(chan *os.ProcessState, 1)
	waited := make(chan struct{})
	go func() {
		defer close(waited)
		_ = shim.Wait() // it is killed
		states <- shim.ProcessState
	}()
	t.Cleanup(func() {
		_ = syscall.Kill(-shim.Process.Pid, syscall.SIGKILL) // the sleep, too
		<-waited
	})
	return states
}
