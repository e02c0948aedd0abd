package simulation

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// usage is what one process has used so far.
type usage struct {
	CPU        time.Duration
	HeapMiB    int // live; only after a collection
	PeakMiB    int
	Goroutines int
}

// readUsage looks at this process. With collect it collects garbage, to learn what is live.
func readUsage(collect bool) (u usage, err error) {
	if u.CPU, err = processorTime(); err != nil {
		return u, err
	}
	if collect {
		runtime.GC()
		var memory runtime.MemStats
		runtime.ReadMemStats(&memory)
		u.HeapMiB = int(memory.HeapAlloc >> 20)
	}
	u.Goroutines = runtime.NumGoroutine()
	u.PeakMiB, err = peakMiB()
	return u, err
}

// processorTime is what this process has used, of all cores.
func processorTime() (time.Duration, error) {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0, fmt.Errorf("ask what this process has used: %w", err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), nil
}

// meter is what was spent up to one moment.
type meter struct {
	counters       state.Counters
	control, nodes usage
}

func (s *simulation) read() (m meter, err error) {
	m.counters = s.controller.Counters()
	var both errgroup.Group
	both.Go(func() (err error) {
		m.control, err = readUsage(true)
		return err
	})
	both.Go(func() error {
		answer, err := s.nodes.ask(request{Collect: true})
		m.nodes = answer.Usage
		return err
	})
	err = both.Wait()
	return m, err
}

// cost is what was spent between two moments.
func cost(before, after meter) Cost {
	share := func(before, after usage) Share {
		return Share{CPU: seconds(after.CPU - before.CPU), HeapMiB: after.HeapMiB, PeakMiB: after.PeakMiB}
	}
	control, nodes := share(before.control, after.control), share(before.nodes, after.nodes)
	return Cost{
		CPU:        control.CPU + nodes.CPU,
		Commits:    after.counters.Commits - before.counters.Commits,
		CommitBusy: Seconds(after.counters.CommitBusy - before.counters.CommitBusy),
		Retries:    after.counters.Retries - before.counters.Retries,
		Repeated:   more(before.counters.Repeated, after.counters.Repeated),
		Questions:  after.counters.Questions - before.counters.Questions,
		Sent:       more(before.counters.Sent, after.counters.Sent),
		Received:   more(before.counters.Frames, after.counters.Frames),
		NodesMiB:   before.control.HeapMiB + before.nodes.HeapMiB,
		HeapMiB:    control.HeapMiB + nodes.HeapMiB,
		PeakMiB:    control.PeakMiB + nodes.PeakMiB,
		Goroutines: after.control.Goroutines + after.nodes.Goroutines,
		Control:    control,
		Nodes:      nodes,
	}
}

func more(before, after map[string]uint64) map[string]uint64 {
	grown := map[string]uint64{}
	for name, n := range after {
		if n > before[name] {
			grown[name] = n - before[name]
		}
	}
	return grown
}

var highWater = lazyregexp.New(`(?m)^VmHWM:\s+(\d+) kB$`)

// peakMiB is the most memory that this process ever had (proc_pid_status(5)).
func peakMiB() (int, error) {
	text, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, fmt.Errorf("ask for the memory of this process: %w", err)
	}
	found := highWater.FindSubmatch(text)
	if found == nil {
		return 0, fmt.Errorf("/proc/self/status does not tell the most memory that this process had")
	}
	kib, err := strconv.Atoi(string(found[1]))
	return kib >> 10, err
}
