package cgroup

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// firstVictim is the highest oom_score_adj (proc(5)).
const firstVictim = 1000

// OOMScoreAdjust is the oom_score_adj of an instance that may use more than the bytes that it has
// reserved. The kernel adds it, in thousandths of the machine's memory, to what a process uses. So
// a process that exceeds the reservation outranks every process that stays within its own.
func OOMScoreAdjust(reserved int64) int {
	var machine unix.Sysinfo_t
	if unix.Sysinfo(&machine) != nil {
		return firstVictim
	}
	total := int64(machine.Totalram) * int64(machine.Unit)
	return max(1, firstVictim-int((reserved*firstVictim+total-1)/total))
}

// Rank makes all processes of a group the OOM killer's first victims while the group as a whole
// exceeds its soft memory limit. The kernel alone would spare a group of many small processes. A
// group without a soft limit is left alone, and one whose soft limit is its hard limit has no rank.
func Rank(root string, used int64, names ...string) {
	for _, name := range names {
		rank(filepath.Join(root, find(root, name)), "memory.low", "memory.max", used)
		rank(filepath.Join(root, "memory", name), "memory.soft_limit_in_bytes", "memory.limit_in_bytes", used)
	}
}

func rank(group, softFile, hardFile string, used int64) {
	reserved, _ := number(filepath.Join(group, softFile))
	if reserved == 0 {
		return
	}
	score := firstVictim
	switch limit, _ := number(filepath.Join(group, hardFile)); {
	case reserved > limit: // version 1 has no soft limit
		return
	case reserved == limit:
		score = 0
	case used <= reserved:
		score = OOMScoreAdjust(reserved)
	}
	processes, _ := os.ReadFile(filepath.Join(group, "cgroup.procs"))
	for pid := range strings.FieldsSeq(string(processes)) {
		// it may have ended
		_ = write(filepath.Join("/proc", pid, "oom_score_adj"), strconv.Itoa(score))
	}
}
