package launcher

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	diskEvery = 4 * time.Second
	// A probe that takes this many periods has hung. Periods count and time does not, so a launcher
	// that was suspended does not blame its disk.
	hungPeriods = 3
	slowSync    = 250 * time.Millisecond
	slowProbes  = 5 // in a row make a disk slow, and as many quick ones end that
	// leastFree bytes are more than the records of a start need.
	leastFree = 256 << 10
)

// ProbeDisk is a Config.ProbeDisk for a launcher's directory. It syncs an unchanged file, which
// makes the device flush its cache, and so writes nothing while the node is idle.
func ProbeDisk(directory string) error {
	file, err := os.OpenFile(filepath.Join(directory, lockFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if space, err := diskspace.OfFile(file); err == nil && (space.Size > 0 && space.Size-space.Used < leastFree || space.Inodes > 0 && space.FreeInodes == 0) {
		return syscall.ENOSPC
	}
	return file.Sync()
}

// watchDisk probes the disk until ctx ends, and calls tell with each change. The zero fault means
// that the disk works.
func watchDisk(ctx context.Context, directory string, probe func(string) error, tell func(payload.Fault)) {
	var told payload.Fault
	set := func(cause cluster.Cause, problem string) {
		now := payload.Fault{Cause: cause}
		if cause != "" {
			now.Reason = bounded(fmt.Sprintf("the disk of %s %s", directory, problem))
		}
		if now != told {
			told = now
			tell(now)
		}
	}
	for slow, contrary := false, 0; wait.Sleep(ctx, diskEvery) == nil; {
		took, err := timeProbe(ctx, func() error { return probe(directory) }, func() { set(cluster.CauseDisk, "does not respond") })
		if contrary++; slow == (took >= slowSync) {
			contrary = 0
		} else if contrary == slowProbes {
			slow, contrary = !slow, 0
		}
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
			set(cluster.CauseDisk, "is full")
		case errors.Is(err, syscall.EROFS):
			set(cluster.CauseDisk, "is read-only")
		case errors.Is(err, syscall.EIO):
			set(cluster.CauseDisk, "reports I/O errors")
		case took >= hungPeriods*diskEvery && told.Cause == cluster.CauseDisk: // until a probe is quicker
		case slow:
			set(cluster.CauseSlowDisk, fmt.Sprintf("takes more than %s for each sync", slowSync))
		default:
			set("", "")
		}
	}
}

// timeProbe runs a probe, and calls hung if it takes too long. A probe cannot be interrupted, so
// it is left behind when ctx ends.
func timeProbe(ctx context.Context, probe func() error, hung func()) (took time.Duration, err error) {
	type result struct {
		took time.Duration
		err  error
	}
	done := make(chan result, 1)
	go func() {
		begun := time.Now()
		err := probe()
		done <- result{time.Since(begun), err}
	}()
	for periods := 1; ; periods++ {
		select {
		case r := <-done:
			return r.took, r.err
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(diskEvery):
			if periods == hungPeriods {
				hung()
			}
		}
	}
}
