package require

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// inside tells a test binary that it was started on a machine of its own, and for which test.
const inside = "CIAO_TEST_ON_OWN_MACHINE"

// RanOnOwnMachine gives a test that sets clusters up or kills daemons a machine of its own
// (internal/testmachine): it starts the test again there and reports how it ended. Begin such a
// test with
//
//	if require.RanOnOwnMachine(t) {
//		return
//	}
//
// Several run at the same time (go test -parallel), and none sees the user's Docker Engine,
// containers or clusters. They run only where REQUIRE names machine. That machine has no way out:
// what must be fetched is fetched by the functions in before.
func RanOnOwnMachine(t *testing.T, before ...func(*testing.T)) bool {
	t.Helper()
	if os.Getenv(inside) == t.Name() {
		return false
	}
	Machine(t)
	t.Parallel()
	program, err := testMachine()
	if err != nil {
		t.Fatal(err)
	}
	for _, prepare := range before {
		prepare(t)
	}
	args := []string{os.Args[0], "-test.run=^" + t.Name() + "$", "-test.v", "-test.count=1"}
	ctx := t.Context()
	if deadline, set := t.Deadline(); set {
		args = append(args, "-test.timeout="+time.Until(deadline.Add(-10*time.Second)).String())
	}
	command := exec.CommandContext(ctx, program, args...)
	command.Env = append(os.Environ(), inside+"="+t.Name())
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.WaitDelay = time.Minute
	var said bytes.Buffer
	command.Stdout, command.Stderr = &said, &said
	err = command.Run()
	if state := command.ProcessState; state != nil {
		// Of everything that ran there: it is what a test costs, however busy the machine is.
		t.Logf("took %.0f s of processor time", (state.UserTime() + state.SystemTime()).Seconds())
	}
	switch text := said.String(); {
	case errors.Is(ctx.Err(), context.Canceled):
		t.Fatalf("cancelled:\n%s", text)
	case err != nil:
		t.Errorf("on a machine of its own (%v):\n%s", err, text)
	case strings.Contains(text, "--- SKIP: "+t.Name()+" "):
		t.Skip(text)
	case !strings.Contains(text, "--- PASS: "+t.Name()+" "):
		t.Errorf("no test ran on its own machine:\n%s", text)
	default:
		t.Log(text)
	}
	return true
}

// testMachine finds the program that `make bin/testmachine` built, from any package's folder.
func testMachine() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err != nil {
			continue
		}
		program := filepath.Join(dir, "bin", "testmachine")
		if _, err := os.Stat(program); err != nil {
			return "", errors.New(program + " is missing: run `make bin/testmachine`")
		}
		return program, nil
	}
	return "", errors.New("this test runs only in a checkout")
}
