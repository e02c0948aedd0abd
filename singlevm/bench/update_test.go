package bench

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
)

// What both sides run: ten web servers that exit on SIGTERM, checked by a command every second. A
// longer interval would favour ciao, because the engine waits that long before its first check.
const (
	replicas = 10
	serve    = `echo ok > /tmp/index.html; trap 'exit 0' TERM; httpd -f -p 8080 -h /tmp & wait`
	check    = "wget -q -O /dev/null http://127.0.0.1:8080/"
)

// BenchmarkUpdate is the time of a rolling update, one container at a time and without pauses,
// beside Docker Swarm on the same engine. It makes the engine a swarm, so it refuses one that is.
func BenchmarkUpdate(b *testing.B) {
	m, operator := newCluster(b)
	tenant, peer := m.tenant(b.Context(), operator, recipe.Name), newSwarm(b, m)
	var took medians
	for b.Loop() {
		// one service at a time, because the checks of the others would compete for CPU
		for _, order := range []cluster.DrainOrder{cluster.StartFirst, cluster.StopFirst} {
			rollOut(b, tenant, order, 1)
			ours := rollOut(b, tenant, order, 2)
			require.NoError(b, tenant.DeleteService(b.Context(), string(order)))
			poll(b, time.Now(), func() (bool, any) {
				left, err := tenant.Services(b.Context())
				return err == nil && len(left) == 0, left
			})
			peer.create(order)
			theirs := peer.update(order, 2)
			peer.remove(order)
			took.add(string(order)+"-s", ours)
			took.add(string(order)+"-swarm-s", theirs)
			took.add(string(order)+"-x-of-swarm", ours/theirs)
		}
	}
	took.report(b)
}

// rollOut returns the seconds until a service runs only a new version.
func rollOut(b *testing.B, tenant *client.Client, order cluster.DrainOrder, version int) float64 {
	name, count, workload := string(order), replicas, recipe
	workload.Name, workload.Visibility, workload.Drain, workload.OnExit = name, cluster.Private, order, cluster.RestartAlways
	workload.Command, workload.Environment = []string{"sh", "-c", serve}, map[string]string{"VERSION": fmt.Sprint(version)}
	workload.Requirements = api.Requirements{VCPUs: 0.5, MemoryMiB: 32}
	workload.Health = &cluster.Health{Command: []string{"sh", "-c", check}, Interval: cluster.Duration(time.Second)}
	begun := time.Now()
	applied, err := tenant.PutService(b.Context(), name, api.PutService{
		Workload: name, Recipe: &workload, Count: &count, Update: cluster.UpdatePolicy{Stable: new(cluster.Duration)},
	})
	require.NoError(b, err)
	return poll(b, begun, func() (bool, any) {
		s, err := tenant.Service(b.Context(), name)
		require.NoError(b, err)
		return s.Revision == applied.Revision && s.State == api.ServiceReady && s.Updated == replicas, s
	})
}

// poll returns the seconds from begun until a condition holds.
func poll(b *testing.B, begun time.Time, look func() (done bool, saw any)) float64 {
	for {
		done, saw := look()
		if done {
			return time.Since(begun).Seconds()
		}
		if time.Since(begun) > commandLimit {
			b.Fatalf("timed out; last seen: %+v", saw)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

type swarmPeer struct {
	bare
	machine *machine
}

func newSwarm(b *testing.B, m *machine) swarmPeer {
	said, err := exec.CommandContext(b.Context(), "docker", "info", "-f", "{{.Swarm.LocalNodeState}}").Output()
	if err != nil || strings.TrimSpace(string(said)) != "inactive" {
		b.Fatalf("the engine is part of a swarm (%s, %v); run this in bin/testmachine", said, err)
	}
	m.run("docker", "swarm", "init", "--advertise-addr", "127.0.0.1", "--listen-addr", "127.0.0.1:2377")
	b.Cleanup(func() { m.run("docker", "swarm", "leave", "--force") })
	m.run("docker", "network", "create", "--driver", "overlay", "bench")
	return swarmPeer{newBare(b), m}
}

func (s swarmPeer) create(order cluster.DrainOrder) {
	s.machine.run("docker", "service", "create", "--quiet", "--name", string(order), "--replicas", fmt.Sprint(replicas), "--network", "bench",
		"--no-resolve-image", "--limit-cpu", "0.5", "--limit-memory", "32M", "--health-cmd", check, "--health-interval", "1s",
		"--update-order", string(order), "--update-parallelism", "1", "--update-delay", "0s", "--update-monitor", "1ms",
		recipe.Image, "sh", "-c", serve)
}

func (s swarmPeer) remove(order cluster.DrainOrder) {
	s.machine.run("docker", "service", "rm", string(order))
	poll(s.B, time.Now(), func() (bool, any) {
		left, err := exec.CommandContext(s.Context(), "docker", "ps", "-aq", "--filter", "label=com.docker.swarm.task").Output()
		return err == nil && len(left) == 0, string(left)
	})
}

// update does not use the command's own waiting, which adds five seconds at the end.
func (s swarmPeer) update(order cluster.DrainOrder, version int) float64 {
	begun := time.Now()
	s.machine.run("docker", "service", "update", "--detach", "--no-resolve-image", "--env-add", fmt.Sprint("VERSION=", version), string(order))
	return poll(s.B, begun, func() (bool, any) {
		service, _, err := s.engine.ServiceInspectWithRaw(s.Context(), string(order), swarm.ServiceInspectOptions{})
		require.NoError(s, err)
		status := service.UpdateStatus
		return status != nil && status.State == swarm.UpdateStateCompleted && status.CompletedAt.After(begun), status
	})
}
