package simulation

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/daemon/simulation/edgesim"
	"github.com/ciaocloud/ciao/internal/hostmemory"
)

// EdgeConfig describes a simulated edge.
type EdgeConfig = edgesim.Config

// EdgeSize is the outcome of the requests of one size.
type EdgeSize = edgesim.Size

// EdgeReport is the result of a simulated edge, and what the simulation cost.
type EdgeReport struct {
	edgesim.Report
	Total   Seconds `json:"total_seconds"`
	CPU     Seconds `json:"cpu_seconds"`
	PeakMiB int     `json:"peak_mib"` // resident, of the whole process
}

// edgeGCPercent bounds the garbage beside the views, which are nearly all of the heap.
const edgeGCPercent = 20

// RunEdge simulates an edge, unless that needs more memory than this process can get.
func RunEdge(ctx context.Context, c EdgeConfig) (EdgeReport, error) {
	if err := c.Validate(); err != nil {
		return EdgeReport{}, fmt.Errorf("simulation: %w", err)
	}
	if err := checkMemory(c, availableMemory()); err != nil {
		return EdgeReport{}, err
	}
	defer debug.SetGCPercent(debug.SetGCPercent(edgeGCPercent))
	began := time.Now()
	before, err := processorTime()
	if err != nil {
		return EdgeReport{}, err
	}
	report, err := edgesim.Run(ctx, c)
	if err != nil {
		return EdgeReport{}, err
	}
	after, err := processorTime()
	if err != nil {
		return EdgeReport{}, err
	}
	peak, err := peakMiB()
	return EdgeReport{Report: report, Total: seconds(time.Since(began)), CPU: seconds(after - before), PeakMiB: peak}, err
}

func checkMemory(c EdgeConfig, available int64) error {
	need := c.Bytes() * (100 + edgeGCPercent) / 100
	if need <= available {
		return nil
	}
	return fmt.Errorf("%w: %d members need %d MiB of memory and %d MiB are available; simulate at most %d",
		cluster.ErrInvalid, c.Members, need>>20, available>>20, available/(need/int64(c.Members)+1))
}

// availableMemory returns the bytes that the machine, the control groups and `ulimit -v` still
// allow. What cannot be read sets no limit.
func availableMemory() int64 {
	self, err := procfs.Self()
	if err != nil {
		return math.MaxInt64
	}
	available := hostmemory.Allowed().Available
	var limit syscall.Rlimit
	if stat, err := self.Stat(); err == nil && syscall.Getrlimit(syscall.RLIMIT_AS, &limit) == nil && limit.Cur < math.MaxInt64 {
		available = min(available, max(int64(limit.Cur)-int64(stat.VSize), 0))
	}
	return available
}
