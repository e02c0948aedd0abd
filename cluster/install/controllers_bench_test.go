package install_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// BenchmarkControllerFailover measures a cluster of three machines before and after it has three
// controllers, and then lets the leader's machine die. It leaves the machines behind, so run it
// once, in bin/testmachine.
func BenchmarkControllerFailover(b *testing.B) {
	require.Machine(b)
	dockerEngine(b)
	machines := computers(b, 3)
	lasting, err := os.MkdirTemp("", "") // daemons write there until the test machine ends
	require.NoError(b, err)
	for i := range machines {
		machines[i].Root = filepath.Join(lasting, machines[i].name)
	}
	c := newTrio(b.Context(), b, machines, cluster.KindContainer)
	w := api.CreateWorkload{Name: "box", Visibility: cluster.Public}
	w.Kind, w.Image, w.Command = cluster.KindContainer, busybox, []string{"sleep", "86400"}
	w.Requirements.VCPUs, w.Requirements.MemoryMiB, w.StopGrace = 0.01, 16, "1ms"
	_, err = c.operator.CreateWorkload(c.ctx, w)
	require.NoError(b, err)
	blue := c.addTenant("blue")
	c.start(blue, "box", 3) // the subnet and the image exist from now on

	b.Run("lone", func(b *testing.B) { c.measureWork(b, blue) })
	c.promote()
	c.awaitHealth()
	b.Run("three", func(b *testing.B) { c.measureWork(b, blue) })
	b.Run("death", func(b *testing.B) { c.measureDeaths(b) })
}

// measureDeaths lets the leader's machine die five times. In the last two it also has the CNCI.
func (c *trio) measureDeaths(b *testing.B) {
	var writes, starts []float64
	for round := range 5 {
		leader := c.chooseLeader(round >= 3)
		boot, died := leader.dies(c.ctx), time.Now()
		// a command whose context prefers the dead controller
		through := c.client(leader.address + "," + c.how.Controller).ForTenant("blue")
		var made []api.Instance
		var err error
		machinetest.Eventually(b, "a write is acknowledged", settleLimit, func() bool {
			made, err = through.CreateInstances(c.ctx, api.CreateInstances{Workload: "box", Count: 1})
			return err == nil
		})
		writes = append(writes, time.Since(died).Seconds())
		_, err = through.Wait(c.ctx, made, client.Active, func(api.Instance) {})
		require.NoError(b, err)
		starts = append(starts, time.Since(died).Seconds())
		b.Logf("%s died: written after %.1f s, active after %.1f s", leader.name, writes[round], starts[round])
		boot()
	}
	for name, seconds := range map[string][]float64{"write": writes, "active": starts} {
		b.ReportMetric(quantile(seconds, 0.5), name+"-median-s")
		b.ReportMetric(quantile(seconds, 1), name+"-worst-s")
	}
	b.ReportMetric(0, "ns/op")
}

// chooseLeader forces elections until the leader is on the CNCI's machine (withCNCI), or is not.
func (c *trio) chooseLeader(withCNCI bool) computer {
	for {
		c.awaitHealth()
		wait.Sleep(c.ctx, 5*time.Second) // until a returned node is trusted with CNCIs again
		leader := c.awaitHealth()
		cncis, err := c.operator.CNCIs(c.ctx)
		require.NoError(c, err)
		if len(cncis) == 1 && (cncis[0].Underlay == leader.address) == withCNCI {
			return leader
		}
		leader.once(c.ctx, "stop", "controller")
		leader.once(c.ctx, "start", "controller")
	}
}

func (c *trio) start(tenant *client.Client, workload string, count int) []api.Instance {
	ctx, cancel := context.WithTimeout(c.ctx, settleLimit)
	defer cancel()
	made, err := tenant.CreateInstances(ctx, api.CreateInstances{Workload: workload, Count: count})
	require.NoError(c, err)
	made, err = tenant.Wait(ctx, made, client.Active, func(api.Instance) {})
	require.NoError(c, err)
	return made
}

// measureWork times the start of 50 containers, and reads of one of them.
func (c *trio) measureWork(b *testing.B, tenant *client.Client) {
	var starts, reads []float64
	for range 3 {
		begun := time.Now()
		made := c.start(tenant, "box", 50)
		starts = append(starts, time.Since(begun).Seconds())
		for range 500 {
			wait.Sleep(c.ctx, 2*time.Millisecond)
			begun := time.Now()
			_, err := tenant.Instance(c.ctx, made[0].ID)
			require.NoError(b, err)
			reads = append(reads, time.Since(begun).Seconds()*1000)
		}
		for _, i := range made {
			_, err := tenant.Purging().DeleteInstance(c.ctx, i.ID)
			require.NoError(b, err)
		}
		_, err := tenant.Wait(c.ctx, made, client.Deleted, func(api.Instance) {})
		require.NoError(b, err)
	}
	b.ReportMetric(quantile(starts, 0.5), "fifty-s")
	b.ReportMetric(quantile(reads, 0.99), "read-p99-ms")
	b.ReportMetric(0, "ns/op")
}

func quantile(values []float64, q float64) float64 {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)-1))]
}
