package etcdembed

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/wait"
)

// A member judges its disk by one sample a second. The sample is etcd's own measurement of the
// syncs of its log. etcd measures nothing while it is idle or a sync hangs, so then the member
// times a sync of its own.

const (
	sampleInterval = time.Second
	// slowSync is far above the 10 ms that etcd recommends, so that a busy disk is not reported.
	slowSync = 200 * time.Millisecond
	// The verdict changes when verdictSamples of the last windowSamples contradict it.
	windowSamples, verdictSamples = 10, 8
	// quietSamples is the distance between the trials of a disk that is not suspected.
	quietSamples = 5
)

// Disk is what a member knows about its disk.
type Disk struct {
	// Slow is about how long a sync takes; zero unless most syncs are slow.
	Slow time.Duration `json:"slow,omitempty"`
	// Problem is why writes fail; empty if they work, or the disk is only full.
	Problem string `json:"problem,omitempty"`
	// Worst is the longest of the recent syncs; zero unless that was slow.
	Worst time.Duration `json:"worst,omitempty"`
	// Suspect means that a recent sync was slow or has failed.
	Suspect bool `json:"suspect,omitempty"`
}

func (d Disk) sick() bool { return d.Slow > 0 || d.Problem != "" }

// sample is the outcome of one sync, or how long it has taken so far.
type sample struct {
	took time.Duration
	err  error
}

// diskJudge turns samples into a verdict that does not flap.
type diskJudge struct {
	Disk
	window [windowSamples]sample // the newest is last
}

func (j *diskJudge) add(s sample) {
	copy(j.window[:], j.window[1:])
	j.window[windowSamples-1] = s
	var slow []time.Duration
	failed := 0
	for _, s := range j.window {
		if s.took >= slowSync {
			slow = append(slow, s.took)
		}
		if s.err != nil {
			failed++
		}
	}
	slices.Sort(slow)
	j.Suspect, j.Worst = len(slow)+failed > 0, 0
	if len(slow) > 0 {
		j.Worst = slow[len(slow)-1]
	}
	switch {
	case len(slow) >= verdictSamples:
		// The leader stores every new figure, so only a large change counts.
		if median := slow[len(slow)/2]; median > 2*j.Slow || median < j.Slow/2 {
			j.Slow = median.Round(slowSync / 4)
		}
	case len(slow) <= windowSamples-verdictSamples:
		j.Slow = 0
	}
	switch {
	case failed >= verdictSamples && s.err != nil:
		j.Problem = s.err.Error()
	case failed <= windowSamples-verdictSamples:
		j.Problem = ""
	}
}

// watchSyncs keeps the member's verdict on its disk up to date.
func (m *member) watchSyncs() {
	var judge diskJudge
	var trial chan sample // nil unless one is running
	var begun time.Time
	var applied uint64
	lastCount, lastSum := logSyncs()
	for n := 0; wait.Sleep(m.ctx, sampleInterval) == nil; n++ {
		var s sample
		if trial != nil {
			select {
			case s = <-trial:
				trial = nil
			default:
				s.took = time.Since(begun)
			}
		}
		count, sum := logSyncs()
		if count > lastCount {
			s.took = max(s.took, (sum-lastSum)/time.Duration(count-lastCount))
		}
		lastCount, lastSum = count, sum
		judge.add(s)
		m.publish(func(c *condition) { c.Disk = judge.Disk })
		before := applied
		applied = m.raft().AppliedIndex()
		write := judge.Suspect || applied == before && m.behind(applied)
		if trial == nil && (write || n%quietSamples == 0) {
			result := make(chan sample, 1)
			trial, begun = result, time.Now()
			go func() { // nothing waits for it, because it may hang in the kernel
				start := time.Now()
				err := trySync(m.config.Dir, write)
				result <- sample{time.Since(start), err}
			}()
		}
	}
}

// behind reports whether another member has applied more of the log.
func (m *member) behind(applied uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range m.others {
		if other.Applied > applied {
			return true
		}
	}
	return false
}

// trySync syncs a file in the store's directory. Without write, it causes no wear, but still
// notices a read-only or frozen file system and a device that is slow to flush. A lack of space is
// not an error here; see checkDisk.
func trySync(dir string, write bool) error {
	file, err := os.OpenFile(filepath.Join(dir, "probe"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		defer file.Close()
		var data []byte
		if write {
			data = []byte{'\n'}
		}
		_, err = unix.Pwrite(int(file.Fd()), data, 0) // even an empty write waits for a frozen file system
		err = os.NewSyscallError("write", err)
	}
	if err == nil {
		err = os.NewSyscallError("fdatasync", unix.Fdatasync(int(file.Fd())))
	}
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return nil
	}
	return err
}

// CheckWritable returns an error if the disk of an existing data directory is read-only or failing.
func CheckWritable(c Config) error {
	if err := trySync(c.Dir, true); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// logMetrics has only etcd's histogram of the syncs of its log. etcd does not export that, but the
// default registry returns it to whoever registers the same description.
var logMetrics = sync.OnceValue(func() *prometheus.Registry {
	twin := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "etcd_disk_wal_fsync_duration_seconds",
		Help: "The latency distributions of fsync called by WAL.",
	})
	registry := prometheus.NewRegistry()
	if taken, ok := errors.AsType[prometheus.AlreadyRegisteredError](prometheus.Register(twin)); ok {
		registry.MustRegister(taken.ExistingCollector)
	}
	return registry
})

// logSyncs returns how often, and for how long, the servers of this process have synced their logs.
func logSyncs() (count uint64, sum time.Duration) {
	families, err := logMetrics().Gather()
	if err != nil || len(families) == 0 {
		return 0, 0
	}
	histogram := families[0].GetMetric()[0].GetHistogram()
	return histogram.GetSampleCount(), time.Duration(histogram.GetSampleSum() * float64(time.Second))
}

// Disk returns this member's verdict on its disk. It is zero for a lone server.
func (s *Server) Disk() Disk {
	m := s.member
	if m == nil {
		return Disk{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.own.Disk
}

// Slack returns how much longer than usual a read may take, because every quorum includes a slow
// disk. It is zero if the healthy disks make a quorum, since clients should then use those members.
func (s *Server) Slack() time.Duration {
	const syncsPerRead, limit = 10, 5 * time.Second
	m := s.member
	if m == nil || m.raft().Lead() == 0 {
		return 0
	}
	voters := s.voters()
	var worst []time.Duration
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range voters {
		if id == s.ID() {
			worst = append(worst, m.own.Disk.Worst)
		} else if other, ok := m.others[id]; ok {
			worst = append(worst, other.Disk.Worst)
		}
	}
	if len(worst) <= len(voters)/2 {
		return 0
	}
	slices.Sort(worst)
	return min(syncsPerRead*worst[len(voters)/2], limit)
}
