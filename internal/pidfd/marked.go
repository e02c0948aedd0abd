package pidfd

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Marked returns the running processes whose environment contains variable ("NAME=value"). It skips
// the calling process, and processes whose environment the caller has no permission to read.
func Marked(variable string) []ID {
	var found []ID
	for _, stat := range processes() {
		if stat.PID == os.Getpid() || stat.Exited() {
			continue
		}
		environment, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", stat.PID))
		if err == nil && slices.Contains(strings.Split(string(environment), "\x00"), variable) {
			found = append(found, stat.ID)
		}
	}
	return found
}

// processes lists all visible processes, including zombies.
func processes() []Stat {
	var all []Stat
	entries, _ := os.ReadDir("/proc") // without /proc, none is visible
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			if stat, err := Lookup(pid); err == nil {
				all = append(all, stat)
			}
		}
	}
	return all
}
