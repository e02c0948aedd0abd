package bench

import (
	"fmt"

	engine "github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/internal/require"
)

// engineAlone starts containers on the default bridge without an orchestrator. It has neither
// health checks nor updates.
type engineAlone struct{ bare }

func startEngineAlone(_ *machine, e bare) orchestrator { return engineAlone{e} }

// engineParallel is how many containers start at a time. BenchmarkStart50 compares other numbers.
const engineParallel = 8

func (e engineAlone) deploy(s service) {
	config := &engine.Config{Image: recipe.Image, Cmd: s.command(), Env: []string{s.env()}}
	host := limits(s.cpus, s.memoryMiB)
	host.RestartPolicy.Name = engine.RestartPolicyAlways
	require.NoError(e, each(s.count, engineParallel, func(i int) error {
		return e.run(e.Context(), fmt.Sprint(s.name, "-", i), config, host)
	}))
}

func (e engineAlone) settled(service) (bool, any) { return true, nil }

func (e engineAlone) remove(s service) { e.Fatal("the bare engine has no services to remove") }
