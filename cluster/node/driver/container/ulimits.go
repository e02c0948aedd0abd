package container

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

var rlimitNumbers = map[string]int{
	"as": unix.RLIMIT_AS, "core": unix.RLIMIT_CORE, "cpu": unix.RLIMIT_CPU, "data": unix.RLIMIT_DATA,
	"fsize": unix.RLIMIT_FSIZE, "locks": unix.RLIMIT_LOCKS, "memlock": unix.RLIMIT_MEMLOCK,
	"msgqueue": unix.RLIMIT_MSGQUEUE, "nice": unix.RLIMIT_NICE, "nofile": unix.RLIMIT_NOFILE,
	"nproc": unix.RLIMIT_NPROC, "rss": unix.RLIMIT_RSS, "rtprio": unix.RLIMIT_RTPRIO,
	"rttime": unix.RLIMIT_RTTIME, "sigpending": unix.RLIMIT_SIGPENDING, "stack": unix.RLIMIT_STACK,
}

// ulimits converts a workload's limits. Unlimited becomes the node's ceiling, and a number above
// that is an error. As an unsigned number, -1 is RLIM_INFINITY.
func ulimits(wanted map[string]cluster.Ulimit, ceiling func(name string) uint64) (all []*container.Ulimit, err error) {
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		limit, most := wanted[name], ceiling(name)
		if highest := max(limit.Soft, limit.Hard); highest != cluster.NoUlimit && uint64(highest) > most {
			return nil, fmt.Errorf("%w: the ulimit %s is %d, but this node allows at most %d; lower it, or use -1 for as much as the node allows",
				cluster.ErrInvalid, name, highest, most)
		}
		all = append(all, &container.Ulimit{Name: name, Soft: int64(min(uint64(limit.Soft), most)), Hard: int64(min(uint64(limit.Hard), most))})
	}
	return all, nil
}

// nodeCeiling is the highest limit that the runtime can set. Without CAP_SYS_RESOURCE, as on a node
// that is itself a container, no hard limit can be raised. The launcher stands in for the engine,
// which runs on the same machine.
func nodeCeiling(name string) uint64 {
	most := uint64(unix.RLIM_INFINITY)
	var own unix.Rlimit
	if bounded, err := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0); err == nil && bounded == 0 &&
		unix.Getrlimit(rlimitNumbers[name], &own) == nil {
		most = own.Max
	}
	if name == "nofile" {
		text, _ := os.ReadFile("/proc/sys/fs/nr_open")
		if files, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
			most = min(most, files)
		}
	}
	return most
}
