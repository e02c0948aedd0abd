package bench

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
)

// ciaoCluster runs services for one tenant.
type ciaoCluster struct {
	*testing.B
	tenant *client.Client
}

// startCiao needs prepareInit, and leaves the cluster to end with the test machine.
func startCiao(m *machine, e bare) orchestrator {
	return ciaoCluster{e.B, m.emptyTenant(e.Context(), m.init())}
}

func (c ciaoCluster) deploy(s service) {
	workload := recipe
	workload.Name, workload.Visibility, workload.Drain, workload.OnExit = s.name, cluster.Private, s.order, cluster.RestartAlways
	workload.Command, workload.Environment = s.command(), map[string]string{markVariable: s.mark()}
	workload.Requirements.VCPUs, workload.Requirements.MemoryMiB = s.cpus, s.memoryMiB
	if s.checked() {
		workload.Health = &cluster.Health{Command: []string{"sh", "-c", check}, Interval: cluster.Duration(checkInterval)}
	}
	_, err := c.tenant.PutService(c.Context(), s.name, api.PutService{
		Workload: s.name,
		Recipe:   &workload,
		Count:    &s.count,
		Update:   cluster.UpdatePolicy{Stable: new(cluster.Duration)},
	})
	require.NoError(c, err)
}

func (c ciaoCluster) settled(s service) (bool, any) {
	found, err := c.tenant.Service(c.Context(), s.name)
	require.NoError(c, err)
	return found.State == api.ServiceReady && found.Updated == s.count, found
}

func (c ciaoCluster) remove(s service) {
	require.NoError(c, c.tenant.DeleteService(c.Context(), s.name))
}
