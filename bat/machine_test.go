package bat_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat/suite"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/templates"
)

// The limits only guard against hangs: other tests and emulated guests may share the processors.
const (
	setupTime = 10 * time.Minute
	runTime   = 35 * time.Minute
	timeScale = "5"
)

// TestMachineAcceptance runs the whole of bat on clusters of three nodes. The suites whose tests
// run one at a time mostly wait, so they get clusters of their own and overlap with the rest.
func TestMachineAcceptance(t *testing.T) {
	var rest []string
	for _, s := range suite.All() {
		if !slices.Contains([]string{"nodes", "recovery", "programs"}, s.Name) {
			rest = append(rest, s.Name)
		}
	}
	for _, part := range []struct {
		name       string
		suites     string
		controller string // settings that shorten what the tests wait for
	}{
		{"Rest", strings.Join(rest, ","), "cnci_idle: 5s"},
		{"Nodes", "nodes", "node_grace: 2s"},
		{"RecoveryAndPrograms", "recovery,programs", ""},
	} {
		t.Run(part.name, func(t *testing.T) {
			if !require.RanOnOwnMachine(t) {
				configure(t, part.controller)
				judge(t, part.suites)
			}
		})
	}
}

// configure overrides singlevm's template of the cluster file with a setting of the controller.
func configure(t *testing.T, setting string) {
	const name = "singlevm/cluster.yaml"
	text, err := templates.Original(name)
	require.NoError(t, err)
	idle := regexp.MustCompile(`cnci_idle: .*`)
	if !idle.MatchString(text) {
		t.Fatalf("%s no longer sets cnci_idle", name)
	}
	folder := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(folder, filepath.Dir(name)), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(folder, name), []byte(idle.ReplaceAllLiteralString(text, setting)), 0o644))
	t.Setenv(templates.Variable, folder)
}

// judge sets a cluster up, runs suites against it, and removes it.
func judge(t *testing.T, suites string) {
	require.Docker(t)
	programs, err := filepath.Abs("../bin")
	require.NoError(t, err)
	t.Cleanup(func() {
		call(context.WithoutCancel(t.Context()), t, setupTime, filepath.Join(programs, "singlevm"), "cleanup")
	})
	call(t.Context(), t, setupTime, filepath.Join(programs, "singlevm"), "setup", "--nodes", "3")
	result := filepath.Join(t.TempDir(), "result.tap")
	call(t.Context(), t, runTime, filepath.Join(programs, "bat"), "--suite", suites, "--parallel", "8", "--time-scale", timeScale, "--tap", result)
	for name, reason := range skips(t, result) {
		if !maySkip[name] {
			t.Errorf("%s was skipped, where nothing that it needs should be missing: %s", name, reason)
		}
	}
}

// maySkip are the tests that need more than this cluster has.
var maySkip = map[string]bool{
	"volume/InCeph": true, // `make test-ceph` runs it
}

// skips are the tests that a result in TAP says were skipped, and why. A result without any test is
// a mistake.
func skips(t *testing.T, file string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	found, tests := map[string]string{}, 0
	for line := range strings.Lines(string(text)) {
		verdict, rest, _ := strings.Cut(line, " - ")
		if !strings.HasPrefix(verdict, "ok ") {
			continue
		}
		tests++
		if name, reason, skipped := strings.Cut(rest, " # SKIP "); skipped {
			found[name] = strings.TrimSpace(reason)
		}
	}
	if tests == 0 {
		t.Fatalf("%s names no test that passed:\n%s", file, text)
	}
	return found
}

// call runs a program with the test's own output; anything but success ends the test.
func call(ctx context.Context, t *testing.T, limit time.Duration, program string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	command := exec.CommandContext(ctx, program, args...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.Cancel = func() error { return command.Process.Signal(os.Interrupt) }
	command.WaitDelay = time.Minute
	if err := command.Run(); err != nil {
		t.Fatalf("%s %v: %v", filepath.Base(program), args, err)
	}
}
