package idleheap

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// maxGrowth bounds the memory that Grow trades for processor time.
const maxGrowth = 1 << 30

// Grow makes garbage collections rarer until ctx ends, unless GOGC is set. With the default they
// are a quarter of a busy controller's work.
func Grow(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for set := 0; ; {
		metrics.Read(live)
		if wanted := percent(live[0].Value.Uint64()); wanted != set {
			set = wanted
			debug.SetGCPercent(set)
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
