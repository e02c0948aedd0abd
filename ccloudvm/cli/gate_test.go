package cli

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// gate is `make gate` in a copy of the checkout.
type gate struct {
	*binary
	output bytes.Buffer
}

func newGate(t *testing.T) *gate {
	require.Guest(t)
	require.Command(t, "go", "make", "ip")
	p := &binary{t: t, home: t.TempDir(), dir: copyOfCheckout(t)}
	p.path = p.dir + "/bin/ccloudvm"
	t.Cleanup(func() { p.call("", "delete", "--all") })
	return &gate{binary: p}
}

// start starts a command line in the checkout. ended waits, and reports whether it passed.
func (g *gate) start(line string) (ended func() bool) {
	cmd := exec.CommandContext(g.t.Context(), "sh", "-c", line)
	g.output.Reset()
	cmd.Dir, cmd.Env, cmd.Stdout = g.dir, append(os.Environ(), "XDG_DATA_HOME="+g.home), io.MultiWriter(g.t.Output(), &g.output)
	cmd.Stderr = cmd.Stdout
	require.NoError(g.t, cmd.Start())
	return func() bool { return cmd.Wait() == nil }
}

// report returns the names of the tests in the JUnit report, by result.
func (g *gate) report() (passed, failed, skipped []string) {
	var report struct {
		Cases []struct {
			Suite   string    `xml:"classname,attr"`
			Name    string    `xml:"name,attr"`
			Failure *struct{} `xml:"failure"`
			Error   *struct{} `xml:"error"`
			Skipped *struct{} `xml:"skipped"`
		} `xml:"testsuite>testcase"`
	}
	text, _ := os.ReadFile(filepath.Join(g.dir, "bin/gate.xml")) // it may not exist yet
	_ = xml.Unmarshal(text, &report)
	for _, c := range report.Cases {
		switch name := strings.TrimPrefix(c.Suite, "bat.") + "/" + c.Name; {
		case c.Failure != nil || c.Error != nil:
			failed = append(failed, name)
		case c.Skipped != nil:
			skipped = append(skipped, name)
		default:
			passed = append(passed, name)
		}
	}
	return passed, failed, skipped
}

func (g *gate) leavesNoVM() {
	g.t.Helper()
	if names := g.must("ls", "-f", "{{.name}}"); names != "" {
		g.t.Errorf("%q is left", names)
	}
}

// TestDevelopmentVMGate runs every test of bat.
//
//test:slots 4
func TestDevelopmentVMGate(t *testing.T) {
	require.Release(t)
	g := newGate(t)
	const network = `(ls /sys/class/net; ip -4 route show table all; ip rule) | sed '/veth/d; s/ linkdown//'` // others' containers come and go
	g.onHost(network + " >network")
	passes := g.start("make gate BAT_FLAGS='--run .'")()
	if passed, failed, skipped := g.report(); !passes || len(passed) < 190 || len(failed)+len(skipped) > 0 {
		t.Errorf("%d tests passed; failed: %q; skipped: %q", len(passed), failed, skipped)
	}
	g.onHost(network + " | diff network -")
	g.leavesNoVM()
}

// TestDevelopmentVMGateStopsFaults plants three faults, and checks that exactly the expected
// tests fail. It then runs the command that the gate prints to repeat them.
//
//test:slots 4
func TestDevelopmentVMGateStopsFaults(t *testing.T) {
	require.Release(t)
	g := newGate(t)
	var want []string
	for _, fault := range []struct{ tests, file, original, faulty string }{
		{"workload/Node", "cluster/scheduler/placement/filters.go", "|| cluster.Labelled(", "|| !cluster.Labelled("},
		{"volume/Data ceph/Shared", "cluster/node/driver/container/volumes.go", "ReadOnly:    v.ReadOnly,", "ReadOnly: false,"},
		{"isolation/Underlay", "cluster/network/nftables.go", "neverRouted, blocked)),", "neverRouted, blocked)[:0]),"},
	} {
		file := filepath.Join(g.dir, fault.file)
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		if !bytes.Contains(text, []byte(fault.original)) {
			t.Fatalf("%s no longer has %q; plant the fault elsewhere", fault.file, fault.original)
		}
		require.NoError(t, os.WriteFile(file, bytes.Replace(text, []byte(fault.original), []byte(fault.faulty), 1), 0o644))
		want = append(want, strings.Fields(fault.tests)...)
	}
	passes := g.start("make gate BAT_FLAGS=--quick")()
	_, failed, _ := g.report()
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(failed))); passes || diff != "" {
		t.Fatalf("the failed tests differ (-want +got):\n%s", diff)
	}
	g.leavesNoVM()

	if g.start(regexp.MustCompile(`bin/bat --vms 1 --keep .*`).FindString(g.output.String()))() {
		t.Error("the advised command passes")
	}
	g.must("run", strings.TrimSpace(g.must("ls", "-f", "{{.name}}")), "--", "sudo", "singlevm", "status")
}

//test:slots 2
func TestDevelopmentVMGateExplainsAPanic(t *testing.T) {
	require.Slow(t)
	g := newGate(t)
	ended := g.start("make -o build gate BAT_FLAGS='--vms 1 --parallel 1 --suite tenant'")
	limited, cancel := context.WithTimeout(t.Context(), 30*time.Minute) // the images may have to be built
	defer cancel()
	for passed, failed, _ := g.report(); len(passed) == 0; passed, failed, _ = g.report() {
		if slices.Contains(failed, "bat/Setup") || wait.Sleep(limited, 100*time.Millisecond) != nil {
			t.Fatal("no test has passed")
		}
	}
	g.call("", "run", strings.TrimSpace(g.must("ls", "-f", "{{.name}}")), "--", "sudo", "sh", "-c", "echo c >/proc/sysrq-trigger")
	passes := ended()
	if passed, failed, notRun := g.report(); passes || !slices.Contains(passed, "tenant/Life") || !slices.Contains(failed, "bat/VM") || len(notRun) == 0 {
		t.Errorf("passed: %q; failed: %q; not run: %q", passed, failed, notRun)
	}
	g.onHost("grep 'Kernel panic' bin/gate/vm1.console.log && grep -q ciao-singlevm-launcher bin/gate/vm1.journal.log")
	if said := g.output.String(); !strings.Contains(said, "kernel panicked") || regexp.MustCompile(`ccloudvm (logs|start|status|console)`).MatchString(said) {
		t.Error("the output does not name the panic, or advises a command on the deleted VM")
	}
	g.leavesNoVM()
}
