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

// Unranked is the reservation of a group that had one, and can no longer exceed it.
const Unranked = -1

// Rank makes all processes of a group the OOM killer's first victims while the group as a whole
// exceeds its reservation. The kernel alone would spare a group of many small processes. A group
// without a reservation is left alone.
func Rank(root string, used, reserved int64, names ...string) {
	if reserved == 0 {
		return
	}
	score := firstVictim
	switch {
	case reserved == Unranked:
		score = 0
	case used <= reserved:
		score = OOMScoreAdjust(reserved)
	}
	for _, name := range names {
		for _, group := range []string{find(root, name), filepath.Join("memory", name)} {
			processes, _ := os.ReadFile(filepath.Join(root, group, "cgroup.procs"))
			for pid := range strings.FieldsSeq(string(processes)) {
				// it may have ended
				_ = write(filepath.Join("/proc", pid, "oom_score_adj"), strconv.Itoa(score))
			}
		}
	}
}
