package create

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// killVariable has the test binary create an instance and kill itself at a step: STATE NAME STEP.
const killVariable = "CCLOUDVM_TEST_KILL"

func init() {
	words := strings.Fields(os.Getenv(killVariable))
	if len(words) == 0 || os.Getenv(superviseVariable) != "" {
		return
	}
	Instance(context.Background(), newManager(words[0]), state.CreateRequest{Workload: "nothing", Name: words[1], Accelerator: "tcg"}, func(e instance.Event) {
		if e.Kind == instance.PhaseBegins && e.Text == words[2] {
			syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {}
		}
	})
	os.Exit(1)
}

// TestKilledAtEachStep: whenever a command dies in the middle of a create, the instance can be
// listed, with a reason, and deleted.
func TestKilledAtEachStep(t *testing.T) {
	m := testManager(t)
	for _, step := range []string{"image", "disk", "boot"} {
		create := self(killVariable, m.Layout.State+" "+step+" "+step)
		create.Run()
		if status, ok := create.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGKILL {
			t.Errorf("%s: the command ended with %v", step, create.ProcessState)
		}
		if i, err := m.Get(t.Context(), step); err != nil || i.State != ccloudvm.StateFailed || i.Reason == "" {
			t.Errorf("killed at %s, the instance is %s (%s), %v", step, i.State, i.Reason, err)
		}
		if err := m.Delete(t.Context(), step); err != nil {
			t.Error(err)
		}
		nothingLeft(t, m, step)
	}
}

// TestSupervisorThatDoesNotStart: a create says so, and undoes itself.
func TestSupervisorThatDoesNotStart(t *testing.T) {
	m := testManager(t)
	m.Supervise = func(string, string) *exec.Cmd { return exec.Command("false") }
	_, err := Instance(t.Context(), m, state.CreateRequest{Workload: "nothing"}, nil)
	if !errors.Is(err, ccloudvm.ErrHost) || !strings.Contains(err.Error(), "exited immediately") {
		t.Errorf("create = %v", err)
	}
	nothingLeft(t, m, "nothing")
}

// TestLogout: an instance has nothing to do with the terminal that it was made in.
func TestLogout(t *testing.T) {
	m := testManager(t)
	create := self(createVariable, m.Layout.State+" vm")
	create.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := create.Start(); err != nil {
		t.Fatal(err)
	}
	qemuPID, supervisorPID := running(t, m, "vm")
	syscall.Kill(-create.Process.Pid, syscall.SIGHUP) // to all that belong to the terminal
	create.Wait()
	if gone(qemuPID) || gone(supervisorPID) {
		t.Error("the instance ended with its terminal")
	}
}

// TestOneNameForTwo: of creates that want one name at the same time, one gets it.
func TestOneNameForTwo(t *testing.T) {
	m := testManager(t)
	errs := make([]error, 4)
	var group sync.WaitGroup
	for i := range errs {
		group.Go(func() {
			c := &creation{Manager: m, request: state.CreateRequest{Workload: "nothing", Name: "vm"}}
			if errs[i] = c.load(t.Context()); errs[i] == nil {
				if errs[i] = c.reserve(t.Context()); errs[i] == nil {
					c.draft.Close()
				}
			}
		})
	}
	group.Wait()
	got := 0
	for _, err := range errs {
		if err == nil {
			got++
		} else if !errors.Is(err, ccloudvm.ErrExists) {
			t.Error(err)
		}
	}
	if got != 1 {
		t.Errorf("%d creates got one name", got)
	}
}

// TestPortInUse: each way to ask for a port of the host finds out that it is taken.
func TestPortInUse(t *testing.T) {
	m := testManager(t)
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	port := int(netip.MustParseAddrPort(listener.Addr().String()).Port())
	for _, o := range []state.Overrides{{QEMUPort: port}, {Ports: []ccloudvm.Port{{Host: port, Guest: 80, HostIP: "127.0.0.1"}}}, {Ports: []ccloudvm.Port{{Host: port, Guest: 80}}, HostIP: "127.0.0.1"}} {
		if _, err := Instance(t.Context(), m, state.CreateRequest{Workload: "nothing", Overrides: o}, nil); !errors.Is(err, ccloudvm.ErrHost) || !strings.Contains(err.Error(), "in use") {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

// TestSeveral: what cannot be for all is refused before the first is made.
func TestSeveral(t *testing.T) {
	m := testManager(t)
	if err := os.MkdirAll(m.Layout.Dir("taken-2"), 0o700); err != nil {
		t.Fatal(err)
	}
	requests, err := Several(t.Context(), m, state.CreateRequest{Workload: "nothing", Accelerator: "tcg"}, 3)
	if err != nil || len(requests) != 3 || requests[0].Name != "nothing-1" || requests[2].Name != "nothing-3" {
		t.Errorf("%+v, %v", requests, err)
	}
	for _, test := range []struct {
		req   state.CreateRequest
		class error
		want  string
	}{
		{state.CreateRequest{Workload: "nothing", Name: "taken"}, ccloudvm.ErrExists, "taken-2"},
		{state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{QEMUPort: 9999}}, ccloudvm.ErrInvalid, "each has its own"},
		{state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{HostIP: "0.0.0.0", Ports: []ccloudvm.Port{{Host: 8080, Guest: 80}}}}, ccloudvm.ErrInvalid, "each has its own"},
		{state.CreateRequest{Workload: "huge"}, ccloudvm.ErrHost, "--count"},
	} {
		test.req.Accelerator = "tcg"
		if _, err := Several(t.Context(), m, test.req, 2); !errors.Is(err, test.class) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: %v; want %q", test.req, err, test.want)
		}
	}
}

// TestParallelCreates shows that names and addresses are never given twice, and that a broken
// record hides no other instance.
func TestParallelCreates(t *testing.T) {
	m := testManager(t)
	const n = 20
	var group sync.WaitGroup
	for range n {
		group.Go(func() {
			c := &creation{Manager: m, request: state.CreateRequest{Workload: "nothing"}}
			if err := c.load(t.Context()); err != nil {
				t.Error(err)
				return
			}
			if err := c.reserve(t.Context()); err != nil {
				t.Error(err)
				return
			}
			c.draft.Close()
		})
	}
	group.Wait()
	list, err := m.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	addresses := map[netip.Addr]bool{}
	for _, i := range list {
		addresses[i.Address] = true
	}
	if len(list) != n || len(addresses) != n {
		t.Errorf("%d instances with %d addresses, want %d of each", len(list), len(addresses), n)
	}
	if err := os.WriteFile(fileOf(m, "nothing", "instance.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	list, err = m.List(t.Context())
	if err != nil || len(list) != n || list[0].State != ccloudvm.StateFailed || !strings.Contains(list[0].Reason, "delete the instance") {
		t.Errorf("with a broken record: %d instances, first %+v, %v", len(list), list[0], err)
	}
}
