package simulation

import (
	"context"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/daemon/simulation/edgesim"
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
	available := int64(math.MaxInt64)
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return available
	}
	if info, err := proc.Meminfo(); err == nil && info.MemAvailableBytes != nil {
		available = int64(*info.MemAvailableBytes)
	}
	self, err := proc.Self()
	if err != nil {
		return available
	}
	if groups, err := self.Cgroups(); err == nil {
		available = min(available, cgroupLimit(os.DirFS("/sys/fs/cgroup"), groups))
	}
	var limit syscall.Rlimit
	if stat, err := self.Stat(); err == nil && syscall.Getrlimit(syscall.RLIMIT_AS, &limit) == nil && limit.Cur < math.MaxInt64 {
		available = min(available, max(int64(limit.Cur)-int64(stat.VSize), 0))
	}
	return available
}

// cgroupLimit returns the lowest memory limit of the groups and their parents, in cgroup v1 or v2.
func cgroupLimit(root fs.FS, groups []procfs.Cgroup) int64 {
	lowest := int64(math.MaxInt64)
	for _, group := range groups {
		mount, file := ".", "memory.max"
		if len(group.Controllers) > 0 {
			mount, file = strings.Join(group.Controllers, ","), "memory.limit_in_bytes"
		}
		for dir := path.Join("/", group.Path); ; dir = path.Dir(dir) {
			text, _ := fs.ReadFile(root, path.Join(mount, dir, file))
			if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
				lowest = min(lowest, limit)
			}
			if dir == "/" {
				break
			}
		}
	}
	return lowest
}
