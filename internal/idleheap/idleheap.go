// Package idleheap adapts a daemon's heap size to its load.
//
// By default the Go runtime lets the heap grow to twice its live size, and keeps that memory for
// reuse. [Trim] returns it to the operating system while the process is idle. [Grow] raises the
// garbage collector's target, which saves CPU time under load.
package idleheap

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	period = 10 * time.Second
	// busy is how many bytes allocated in one period mean that the process has work.
	busy = 2 << 20
	// A collection must be able to free minGarbage bytes, and the live heap divided by liveShare,
	// because its cost grows with the live heap.
	minGarbage = 512 << 10
	liveShare  = 8
)

// Trim releases unused memory whenever the process is idle, until ctx ends. It leaves a busy
// process to the runtime.
func Trim(ctx context.Context) {
	tick := time.NewTicker(period)
	defer tick.Stop()
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var h history
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		metrics.Read(samples)
		if h.due(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
}

// history holds how many bytes the process had allocated at the last check and the last release.
type history struct{ checked, released uint64 }

// due is called once a period, and reports whether to release memory now.
func (h *history) due(allocated, live uint64) bool {
	idle := allocated-h.checked < busy
	h.checked = allocated
	if !idle || allocated-h.released < max(minGarbage, live/liveShare) {
		return false
	}
	h.released = allocated
	return true
}
