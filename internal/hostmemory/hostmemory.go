// Package hostmemory reports how much memory the machine has, and how much this process may use.
package hostmemory

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
)

// Memory holds the total and the available memory, in bytes. Both are zero if /proc cannot be read.
type Memory struct {
	Total     int64
	Available int64 // includes caches that the kernel can drop
}

// MiB returns both sizes in MiB.
func (m Memory) MiB() (total, available int) { return int(m.Total >> 20), int(m.Available >> 20) }

// Machine returns the memory of the whole machine.
func Machine() Memory { return machine(os.DirFS("/")) }

// Allowed returns the machine's memory, reduced to the limits of this process's cgroup and its
// parents. In a container, /proc/meminfo alone describes the host.
func Allowed() Memory { return allowed(os.DirFS("/")) }

func machine(root fs.FS) Memory {
	kib := numbers(root, "proc/meminfo")
	return Memory{kib["MemTotal:"] << 10, kib["MemAvailable:"] << 10}
}

func allowed(root fs.FS) Memory {
	m := machine(root)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		controllers, limitFile := fields[1], "memory.max"
		if controllers != "" { // cgroup v1
			limitFile = "memory.limit_in_bytes"
		}
		for group := path.Join("/", fields[2]); ; group = path.Dir(group) {
			dir := path.Join("sys/fs/cgroup", controllers, group)
			text, _ := fs.ReadFile(root, path.Join(dir, limitFile))
			if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
				m = Memory{min(m.Total, limit), min(m.Available, max(limit-used(root, dir), 0))}
			}
			if group == "/" {
				break
			}
		}
	}
	return m
}

// used returns the memory in use by a cgroup and its children, excluding the page cache.
func used(root fs.FS, dir string) int64 {
	stat := numbers(root, path.Join(dir, "memory.stat"))
	if rss, v1 := stat["total_rss"]; v1 {
		return rss + stat["total_shmem"]
	}
	return stat["anon"] + stat["shmem"]
}

// numbers reads a file whose lines begin with a name and a number.
func numbers(root fs.FS, file string) map[string]int64 {
	text, _ := fs.ReadFile(root, file)
	values := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) >= 2 {
			values[fields[0]], _ = strconv.ParseInt(fields[1], 10, 64)
		}
	}
	return values
}
