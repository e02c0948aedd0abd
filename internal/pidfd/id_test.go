package pidfd_test

import (
	"os/exec"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/internal/pidfd"
)

func TestIDNamesOneProcess(t *testing.T) {
	child := exec.Command("sleep", "1000")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Process.Kill()
	id, err := pidfd.Lookup(child.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	for name, other := range map[string]pidfd.ID{
		"none":          {},
		"another start": {PID: id.PID, Start: id.Start - 1},
		"another boot":  {PID: id.PID, Start: id.Start, Boot: "earlier"},
	} {
		if other.Alive() || other.Signal(syscall.SIGKILL) != nil || other.Wait(t.Context()) != nil {
			t.Errorf("%s does not count as gone", name)
		}
	}
	if !(pidfd.ID{PID: id.PID, Start: id.Start}).Alive() {
		t.Error("a record without a boot id does not match")
	}
	if id.Signal(syscall.SIGTERM) != nil || id.Wait(t.Context()) != nil || id.Alive() {
		t.Error("a zombie counts as alive")
	}
	if err := child.Wait(); err == nil || err.Error() != "signal: terminated" {
		t.Errorf("it ended with %v", err)
	}
}
