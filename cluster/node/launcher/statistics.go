package launcher

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/ssntp"
)

// probeCapacity fills in each amount that is not configured.
func (c *Config) probeCapacity() error {
	memory, err := memoryOf("/proc/meminfo")
	if err != nil {
		return err
	}
	c.Capacity.CPU = cmp.Or(c.Capacity.CPU, cluster.CPU(runtime.NumCPU())*cluster.VCPU)
	c.Capacity.MemoryMiB = cmp.Or(c.Capacity.MemoryMiB, max(0, memory.TotalMiB-c.ReserveMemoryMiB))
	if c.Capacity.DiskMiB == 0 {
		c.Capacity.DiskMiB = max(0, diskOf(c.Directory).TotalMiB)
	}
	return nil
}

// sendStatistics samples the node and its active instances. A sample that cannot be sent is
// dropped, because the next one replaces it.
func (l *Launcher) sendStatistics(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, l.config.Statistics)
	defer cancel()
	sample := l.config.Machine()
	sample.Node, sample.Time = l.link.client.Identity().ID.String(), time.Now()
	for kind, d := range l.drivers {
		sampler, able := d.(driver.Sampler)
		if !able {
			continue
		}
		instances, err := sampler.Statistics(limited, l.active(kind))
		if err != nil {
			l.logger.Debug("cannot sample instances", "kind", kind, "error", err)
			continue
		}
		sample.Instances = append(sample.Instances, instances...)
	}
	l.notePidsLimits(sample.Instances)
	l.addSpace(&sample)
	sample.Instances = sample.Instances[:min(len(sample.Instances), maxSampled)]
	if err := l.link.send(limited, ssntp.Statistics, ssntp.ID{}, payload.Statistics{Sample: sample}); err != nil {
		l.logger.Debug("cannot send statistics", "error", err)
	}
}

// notePidsLimits tells the owners whose instances have hit their process limit, or have recovered.
func (l *Launcher) notePidsLimits(samples []cluster.InstanceStatistics) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, sample := range samples {
		o := l.owners[sample.Instance]
		if o != nil && o.atPidsLimit.Swap(sample.AtPidsLimit) != sample.AtPidsLimit {
			o.box.put(event{recheck: true})
		}
	}
}

// pidsProblem is the reason of an active instance that cannot fork; empty otherwise.
func (o *owner) pidsProblem() string {
	if !o.atPidsLimit.Load() || o.machine.state() != cluster.Active {
		return ""
	}
	return driver.PidsLimitReason(o.record.Spec.Requirements.Pids)
}

// maxSampled keeps a sample within one frame of 1 MiB: an instance takes about 100 bytes.
const maxSampled = 8192

// active lists the active instances of a kind.
func (l *Launcher) active(kind cluster.Kind) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var ids []string
	for id, o := range l.owners {
		if o.reported.Kind == kind && o.reported.State == cluster.Active {
			ids = append(ids, id)
		}
	}
	return ids
}

// sampleMachine reads the host's statistics. Unknown values are -1.
func sampleMachine(directory string) cluster.NodeStatistics {
	sample := cluster.NodeStatistics{
		Load: -1, CPUs: runtime.NumCPU(),
		Memory: cluster.Amount{TotalMiB: -1, AvailableMiB: -1}, Disk: diskOf(directory),
	}
	if text, err := readHead("/proc/loadavg"); err == nil {
		sample.Load = parseLoad(text)
	}
	if memory, err := memoryOf("/proc/meminfo"); err == nil {
		sample.Memory = memory
	}
	return sample
}

// parseLoad reads the one-minute load average (proc(5), loadavg).
func parseLoad(text string) float64 {
	first, _, _ := strings.Cut(text, " ")
	load, err := strconv.ParseFloat(first, 64)
	if err != nil {
		return -1
	}
	return load
}

// readHead reads the first lines of a file of /proc. It takes three system calls, and os.ReadFile
// ten.
func readHead(name string) (string, error) {
	fd, err := syscall.Open(name, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return "", &fs.PathError{Op: "open", Path: name, Err: err}
	}
	defer syscall.Close(fd)
	var head [128]byte
	n, err := syscall.Read(fd, head[:])
	return string(head[:max(n, 0)]), err
}

func memoryOf(name string) (cluster.Amount, error) {
	text, err := readHead(name)
	if err != nil {
		return cluster.Amount{}, fmt.Errorf("read the machine's memory: %w", err)
	}
	return parseMemory(text)
}

// parseMemory reads MemTotal and MemAvailable, which are among the first three lines of meminfo
// (proc(5)).
func parseMemory(text string) (cluster.Amount, error) {
	amount := cluster.Amount{TotalMiB: -1, AvailableMiB: -1}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		kib, err := strconv.ParseInt(fields[1], 10, 64)
		switch {
		case err != nil:
		case fields[0] == "MemTotal:":
			amount.TotalMiB = kib >> 10
		case fields[0] == "MemAvailable:":
			amount.AvailableMiB = kib >> 10
		}
	}
	if amount.TotalMiB < 0 {
		return amount, fmt.Errorf("%w: the machine does not report its memory; set the node's capacity", cluster.ErrUnavailable)
	}
	return amount, nil
}

// diskOf is the file system of a directory, or of its nearest parent that exists.
func diskOf(directory string) cluster.Amount {
	space, err := diskspace.Nearest(directory)
	if err != nil {
		return cluster.Amount{TotalMiB: -1, AvailableMiB: -1}
	}
	return cluster.Amount{TotalMiB: space.Size >> 20, AvailableMiB: space.Free >> 20}
}
