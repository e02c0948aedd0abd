package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// A release without a health check dies seconds after each start, also while no controller runs.
func TestMachineReleaseThatDies(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	defer cancel()
	s := &shop{machine: newMachine(t), ctx: ctx}
	s.must("setup")
	s.blue = s.user(singlevm.OperatorName).ForTenant("blue")
	file := filepath.Join(t.TempDir(), "compose.yaml")
	up := func(life int, onFailure string) []string {
		require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, `services:
  worker:
    image: ciao-busybox:local
    init: true
    restart: always
    command: [sh, -c, "echo my last words; sleep %d; exit 1"]
    deploy: {update_config: {failure_action: %s}}`, life, onFailure), 0o600))
		return []string{"compose", "-f", file, "-p", "app", "up"}
	}
	s.ciao(up(9999, "pause")...)

	command := s.command(up(2, "pause")...)
	said, _ := command.CombinedOutput() // its exit code is checked
	if text := string(said); command.ProcessState.ExitCode() != 4 || !strings.Contains(text, "has not stayed up") || !strings.Contains(text, "my last words") {
		t.Errorf("up ends with %v, and says:\n%s", command.ProcessState, said)
	}

	finish := s.start("", up(4, "rollback")...)
	machinetest.Eventually(t, "the update is watched", commandLimit, func() bool {
		service, _ := s.blue.Service(ctx, "app-worker")
		return service.Revision == 3 && strings.HasSuffix(service.Reason, "to stay up")
	})
	machinetest.Kill(t, s.daemon("controller")...)
	finish(4)
	if got := s.ciao("list", "services", "-f", "{{.revision}} {{.rollout}}"); got != "1 rolled-back" {
		t.Errorf("the service is at %q", got)
	}
}
