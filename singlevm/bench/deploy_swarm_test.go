package bench

import (
	"context"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	engine "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/ciaocloud/ciao/internal/require"
)

// swarmCluster is the machine's engine as a swarm of one node.
type swarmCluster struct {
	bare
	networks []swarm.NetworkAttachmentConfig // none: the default bridge
	image    string                          // an id, because Swarm tries to pull a tag for every task
}

// startSwarm leaves the engine in the swarm, so it is only for a test machine.
func startSwarm(_ *machine, e bare) orchestrator { return newSwarm(e) }

// startSwarmOverlay gives the containers what ciao's have: a network that spans nodes, and names.
func startSwarmOverlay(_ *machine, e bare) orchestrator {
	c := newSwarm(e)
	made, err := e.engine.NetworkCreate(e.Context(), "bench", network.CreateOptions{Driver: "overlay"})
	require.NoError(e, err)
	c.networks = []swarm.NetworkAttachmentConfig{{Target: made.ID}}
	return c
}

func newSwarm(e bare) swarmCluster {
	requireTestMachine(e.B)
	ctx, cancel := context.WithTimeout(e.Context(), commandLimit)
	defer cancel()
	_, err := e.engine.SwarmInit(ctx, swarm.InitRequest{ListenAddr: "127.0.0.1:2377", AdvertiseAddr: "127.0.0.1"})
	require.NoError(e, err)
	image, err := e.engine.ImageInspect(ctx, recipe.Image)
	require.NoError(e, err)
	return swarmCluster{bare: e, image: image.ID}
}

func (c swarmCluster) deploy(s service) {
	spec := swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: s.name},
		Mode:        swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(s.count))}},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: c.image, Args: s.command(), Env: []string{s.env()}},
			Resources: &swarm.ResourceRequirements{
				Limits: &swarm.Limit{NanoCPUs: int64(s.cpus * 1e9), MemoryBytes: s.memoryMiB << 20, Pids: recipe.Requirements.Pids},
			},
			RestartPolicy: &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny, Delay: new(time.Duration)},
			Networks:      c.networks,
		},
	}
	if s.checked() {
		spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: string(s.order), Monitor: time.Millisecond}
		spec.TaskTemplate.ContainerSpec.Healthcheck = &engine.HealthConfig{
			Test:          []string{"CMD-SHELL", check},
			Interval:      checkInterval,
			StartPeriod:   time.Minute,
			StartInterval: 100 * time.Millisecond, // as ciao's first checks; engines before 25 ignore it
		}
	}
	old, _, err := c.engine.ServiceInspectWithRaw(c.Context(), s.name, swarm.ServiceInspectOptions{})
	switch {
	case cerrdefs.IsNotFound(err):
		_, err = c.engine.ServiceCreate(c.Context(), spec, swarm.ServiceCreateOptions{})
	case err == nil:
		_, err = c.engine.ServiceUpdate(c.Context(), old.ID, old.Version, spec, swarm.ServiceUpdateOptions{})
	}
	require.NoError(c, err)
}

func (c swarmCluster) settled(s service) (bool, any) {
	all, err := c.engine.ServiceList(c.Context(), swarm.ServiceListOptions{Status: true})
	require.NoError(c, err)
	for _, found := range all {
		if found.Spec.Name == s.name { // a task is not "running" until it is healthy
			updated := found.UpdateStatus == nil || found.UpdateStatus.State == swarm.UpdateStateCompleted
			return updated && found.ServiceStatus.RunningTasks == uint64(s.count), found
		}
	}
	return false, all
}

func (c swarmCluster) remove(s service) {
	require.NoError(c, c.engine.ServiceRemove(c.Context(), s.name))
}
