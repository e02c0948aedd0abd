package install_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
)

// batIsHarmless runs bat on a joined cluster that has users, but no images, workloads or user
// certificates for it.
func batIsHarmless(ctx context.Context, t *testing.T, how client.Config, operator *client.Client) {
	bat := func(args ...string) (string, int) {
		command := exec.CommandContext(ctx, "../../bin/bat", append(args, "--time-scale", "5")...)
		command.Env = append(os.Environ(), client.EnvController+"="+how.Controller, client.EnvAdminCert+"="+how.Certificate, client.EnvCA+"="+how.CA)
		said, _ := command.CombinedOutput()
		return string(said), command.ProcessState.ExitCode()
	}
	before := inventory(ctx, t, operator)
	// These machines share a Docker Engine in another network namespace, so no container starts.
	const harmless = "^(smoke/(Workloads|Nodes)|tenant/Operators|(process|vm)/DeleteStopped)$"
	const disruptive = "^nodes/|Evacuation|Public|Visibility|AllWorkloads|ClusterWide"
	said, code := bat("--run", harmless+"|"+disruptive, "--skip", "nodes/(Straight|Policies)")
	if code != 0 || !strings.Contains(said, "5 passed, 0 failed") {
		t.Errorf("bat exited with %d:\n%s", code, said)
	}
	if said, code := bat("--suite", "recovery"); code != 1 || !strings.Contains(said, "proved nothing") {
		t.Errorf("bat exited with %d when it skipped all tests:\n%s", code, said)
	}
	if diff := cmp.Diff(before, inventory(ctx, t, operator)); diff != "" {
		t.Errorf("bat changed the cluster (-before +after):\n%s", diff)
	}
}

func inventory(ctx context.Context, t *testing.T, operator *client.Client) (lines []string) {
	instances, err := operator.Instances(ctx, client.InstanceFilter{})
	require.NoError(t, err)
	for _, i := range instances {
		lines = append(lines, fmt.Sprintln(i.ID, i.State, i.Node, i.Generation))
	}
	slices.Sort(lines)
	tenants, err := operator.Tenants(ctx)
	require.NoError(t, err)
	workloads, err := operator.Workloads(ctx)
	require.NoError(t, err)
	images, err := operator.Images(ctx)
	require.NoError(t, err)
	return append(lines, fmt.Sprintf("%d tenants, %d workloads, %d images", len(tenants), len(workloads), len(images)))
}
