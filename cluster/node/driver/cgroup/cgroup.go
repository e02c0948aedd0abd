// Package cgroup makes control groups, reads what their processes use, and ends them. It supports
// both versions of the kernel's interface and finds a group by its name alone. Start reading at
// [Make] and [Home].
package cgroup

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Root is where the kernel mounts control groups.
const Root = "/sys/fs/cgroup"

// Usage is what a group uses.
type Usage struct {
	CPU    time.Duration
	Memory int64 // bytes, without the file cache that can be dropped at once
	Pids   int64
	// RefusedForks counts the forks that the process limit has refused.
	RefusedForks int64
	PidsLimit    int64 // 0 without a limit
}

// full says whether the group has no room for a program that starts another one.
func (u Usage) full() bool { return u.PidsLimit > 0 && u.Pids >= u.PidsLimit-1 }

// Read reads the first of the named groups that exists.
func Read(root string, names ...string) (Usage, bool) {
	for _, name := range names {
		if used, ok := usageV2(filepath.Join(root, find(root, name))); ok {
			return used, true
		}
		if used, ok := usageV1(root, name); ok {
			return used, true
		}
	}
	return Usage{}, false
}

// OutOfMemory says whether the kernel killed a process of the group because of the group's memory
// limit.
func OutOfMemory(root, name string) bool {
	name = find(root, name)
	return key(filepath.Join(root, name, "memory.events"), "oom_kill") > 0 ||
		key(filepath.Join(root, "memory", name, "memory.oom_control"), "oom_kill") > 0
}

// usageV2 reads cpu.stat, memory.current, memory.stat and pids.current (kernel,
// admin-guide/cgroup-v2).
func usageV2(directory string) (Usage, bool) {
	memory, ok := number(filepath.Join(directory, "memory.current"))
	if !ok {
		return Usage{}, false
	}
	pids, _ := number(filepath.Join(directory, "pids.current"))
	limit, _ := number(filepath.Join(directory, "pids.max"))
	cpu := key(filepath.Join(directory, "cpu.stat"), "usage_usec")
	cache := key(filepath.Join(directory, "memory.stat"), "inactive_file")
	return Usage{
		CPU:          time.Duration(cpu) * time.Microsecond,
		Memory:       max(memory-cache, 0),
		Pids:         pids,
		RefusedForks: key(filepath.Join(directory, "pids.events"), "max"),
		PidsLimit:    limit,
	}, true
}

// usageV1 reads each controller's own hierarchy (kernel, admin-guide/cgroup-v1).
func usageV1(root, name string) (Usage, bool) {
	file := func(controller, file string) string { return filepath.Join(root, controller, name, file) }
	memory, ok := number(file("memory", "memory.usage_in_bytes"))
	if !ok {
		return Usage{}, false
	}
	cpu, ok := number(file("cpuacct", "cpuacct.usage"))
	if !ok {
		return Usage{}, false
	}
	pids, _ := number(file("pids", "pids.current"))
	limit, _ := number(file("pids", "pids.max"))
	cache := key(file("memory", "memory.stat"), "total_inactive_file")
	return Usage{
		CPU:          time.Duration(cpu),
		Memory:       max(memory-cache, 0),
		Pids:         pids,
		RefusedForks: key(file("pids", "pids.events"), "max"),
		PidsLimit:    limit,
	}, true
}

func number(path string) (int64, bool) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, false
	}
	value, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return value, err == nil
}

// key reads the value of a line "name value"; 0 when there is none.
func key(path, name string) int64 {
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			parsed, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
			return parsed
		}
	}
	return 0
}

// Sample is what an instance used at one moment.
type Sample struct {
	At   time.Time
	Used Usage
}

// Meter turns samples into rates. It remembers the previous processor times. The zero value is
// ready.
type Meter struct {
	mu   sync.Mutex
	last map[string]Sample // by instance
	// the last sample of each instance that showed a newly refused fork
	refused map[string]Sample
}

// refusalMemory is how long an instance counts as being at its process limit after a refused fork.
// It keeps short bursts from raising an event each.
const refusalMemory = time.Minute

// Compare turns samples, by instance, into statistics. The rate is unknown without an earlier
// sample, or after a restart. Disk usage is always unknown.
func (m *Meter) Compare(samples map[string]Sample) []cluster.InstanceStatistics {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := make([]cluster.InstanceStatistics, 0, len(samples))
	refused := map[string]Sample{}
	for instance, now := range samples {
		statistics := cluster.InstanceStatistics{
			Instance: instance, CPU: -1, MemoryMiB: now.Used.Memory >> 20, DiskMiB: -1, Pids: now.Used.Pids,
		}
		before, ok := m.last[instance]
		if ok && now.At.After(before.At) && now.Used.CPU >= before.Used.CPU {
			statistics.CPU = (now.Used.CPU - before.Used.CPU).Seconds() / now.At.Sub(before.At).Seconds()
		}
		if now.Used.RefusedForks > 0 {
			last := m.refused[instance]
			if now.Used.RefusedForks != last.Used.RefusedForks {
				last = now
			}
			refused[instance], statistics.AtPidsLimit = last, now.At.Sub(last.At) < refusalMemory || now.Used.full()
		}
		list = append(list, statistics)
	}
	m.last, m.refused = samples, refused
	return list
}
