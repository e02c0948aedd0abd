package bench

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
)

// BenchmarkSmallMachine runs all daemons of `ciao init` in one cgroup, whose limit includes their
// page cache and kernel memory. It measures the first container after an idle time, when the kernel
// may have evicted the code that starts it. The larger limit is never reached. Run it in
// bin/testmachine.
func BenchmarkSmallMachine(b *testing.B) {
	for _, mib := range []int64{120, 4096} {
		b.Run(fmt.Sprint(mib, "MiB"), func(b *testing.B) { benchmarkWithin(b, mib) })
	}
}

func benchmarkWithin(b *testing.B, mib int64) {
	requireTestMachine(b)
	const group = "bench-small-machine"
	ctx := b.Context()
	b.Cleanup(func() { // registered first, so that it runs after the cluster's
		if err := cgroup.Remove(context.WithoutCancel(ctx), cgroup.Root, group); err != nil {
			b.Error(err)
		}
	})
	join, err := cgroup.Make(cgroup.Root, group, cgroup.Limits{CPU: cluster.CPU(runtime.NumCPU()) * cluster.VCPU, MemoryMiB: mib, Pids: 4096})
	if err != nil {
		b.Fatal(err)
	}
	m, tenant := newFirstMachine(b, join...)
	ours := starter{b, tenant, recipe.Name}
	inside, err := cgroup.Processes(cgroup.Root, group)
	if err != nil {
		b.Fatal(err)
	}
	for pid, daemon := range m.daemons() {
		if !inside[pid] {
			b.Fatalf("%s is outside the cgroup", daemon.name)
		}
	}
	var took medians
	for b.Loop() {
		time.Sleep(idleTime / 2) // the idle period is the benchmark's input
		took.add("active-s", ours.start(ctx, 1)["active-s"])
	}
	if cgroup.OutOfMemory(cgroup.Root, group) {
		b.Fatal("a daemon ran out of memory")
	}
	took.report(b)
}
