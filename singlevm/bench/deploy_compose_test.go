package bench

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/internal/require"
)

// composeProjects runs each service as a project, with `ciao compose up`. It has no health checks.
type composeProjects struct {
	ciaoCluster
	machine *machine
}

func startCompose(m *machine, e bare) orchestrator {
	return composeProjects{startCiao(m, e).(ciaoCluster), m}
}

func (c composeProjects) deploy(s service) {
	limits := object{"cpus": s.cpus, "memory": fmt.Sprint(s.memoryMiB, "m"), "pids": recipe.Requirements.Pids}
	text, err := json.Marshal(object{"services": object{"app": object{
		"image":       recipe.Image,
		"pull_policy": "never",
		"command":     s.command(),
		"environment": []string{s.env()},
		"restart":     "always",
		"deploy":      object{"replicas": s.count, "resources": object{"limits": limits}},
	}}})
	require.NoError(c, err)
	file := filepath.Join(c.TempDir(), "compose.yaml")
	require.NoError(c, os.WriteFile(file, text, 0o644))
	how, _ := firstMachine.Operator() // the command reports what is missing
	c.machine.run(c.machine.program("ciao"), "--controller", how.Controller, "--cert", how.Certificate, "--ca-cert", how.CA, "--tenant", tenantName,
		"compose", "-f", file, "-p", s.name, "up", "-d")
}
