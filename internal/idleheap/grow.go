package idleheap

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// maxGrowth bounds the memory that Grow trades for CPU time.
	maxGrowth = 768 << 20
	// largeHeap is the size from which TLB misses cost more than moving the heap to huge pages.
	largeHeap = 1 << 30
)

// Grow makes garbage collections rarer and moves a large heap to huge pages until ctx ends, unless
// GOGC is set. With the default, collections are a quarter of a busy controller's work.
func Grow(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	huge := newHugePages()
	for set := 0; ; {
		metrics.Read(samples)
		live, goal := samples[0].Value.Uint64(), samples[1].Value.Uint64()
		if wanted := percent(live); wanted != set {
			set = wanted
			debug.SetGCPercent(set)
		}
		if huge != nil && goal >= largeHeap {
			huge.extend()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// percent is the GOGC that allows twice the live heap more than the default, but at most maxGrowth.
func percent(live uint64) int { return 100 + int(min(200, 100*maxGrowth/max(live, 1))) }
