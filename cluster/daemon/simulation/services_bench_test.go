package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// BenchmarkServices runs services of 10 instances. It measures the time from the PUT of one changed
// image to the update's first step, and the CPU that the whole idle simulation uses, with its
// nodes' reports and its CNCIs' probes. It also counts the store's commits while it is idle.
//
// Each tenant's instances are packed. Spread out, every subnet would reach all 200 simulated nodes,
// and their work on its paths would take most of the run's CPU time.
func BenchmarkServices(b *testing.B) {
	for _, services := range []int{10, 1000} {
		b.Run(fmt.Sprint("services=", services), func(b *testing.B) { benchmarkServices(b, services) })
	}
}

func benchmarkServices(b *testing.B, services int) {
	const count, idle = 10, 10 * time.Second
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	config := Config{Nodes: max(10, services/5), Instances: services * count, Tenants: max(1, services/25), Logger: slog.New(slog.DiscardHandler)}.withDefaults()
	s := &simulation{config: config, logger: config.Logger, underlay: &addresses{}}
	var err error
	s.authority, err = newAuthority()
	must(err)
	remove, err := s.makeDirectories()
	must(err)
	ctx, end := context.WithTimeout(b.Context(), config.Patience)
	s.parts, ctx = errgroup.WithContext(ctx)
	defer func() {
		end()
		must(s.parts.Wait())
		must(s.store.Close())
		must(remove())
	}()
	must(s.build(ctx))
	operator, err := s.operator()
	must(err)
	defer operator.Close()
	tenants, err := s.createTenants(ctx, operator)
	must(err)

	put := func(c *client.Client, n int, image string) {
		name := fmt.Sprint("app", n)
		needs := api.Requirements{VCPUs: float64(size.CPU) / float64(cluster.VCPU), MemoryMiB: size.MemoryMiB, Placement: "pack"}
		recipe := api.CreateWorkload{Name: name, Kind: cluster.KindContainer, Image: image, Requirements: needs}
		_, err := c.PutService(ctx, name, api.PutService{Workload: name, Recipe: &recipe, Count: new(count), Update: cluster.UpdatePolicy{Stable: new(cluster.Duration)}})
		must(err)
	}
	until := func(interval time.Duration, holds func() bool) {
		for ; !holds(); time.Sleep(interval) {
			must(context.Cause(ctx))
		}
	}
	complete := func() bool {
		for row := range state.Services.All(s.store.Latest()) {
			if row.Rollout.State != cluster.RolloutComplete {
				return false
			}
		}
		return true
	}
	for n := range services {
		put(operator.ForTenant(tenants[n*len(tenants)/services]), n, "app:1")
	}
	until(100*time.Millisecond, complete)

	first, err := state.Instances.Find(s.store.Latest(), tenants[0], fmt.Sprint("app0-", count))
	must(err)
	begun := time.Now()
	put(operator.ForTenant(tenants[0]), 0, "app:2")
	until(time.Millisecond, func() bool {
		i, err := state.Instances.Get(s.store.Latest(), first.ID)
		return err != nil || i.Retired
	})
	b.ReportMetric(time.Since(begun).Seconds()*1000, "planned-ms")
	until(100*time.Millisecond, complete)

	time.Sleep(time.Second) // for the audit log
	revision := s.store.Latest().Revision()
	before, err := processorTime()
	must(err)
	time.Sleep(idle)
	after, err := processorTime()
	must(err)
	b.ReportMetric(100*float64(after-before)/float64(idle), "idle-cpu-%")
	b.ReportMetric(float64(s.store.Latest().Revision()-revision), "idle-commits")
}
