// Package usagehistory keeps the last hour and the last day of processor and memory usage, in
// memory. There is one series of 1,792 bytes for the cluster, and for each instance, service,
// tenant and node that exists and has been sampled.
//
// Nodes report at different times. So that sums do not depend on who reported last, a recorder
// holds each node's latest report, and reads all of them at fixed ticks. It has no goroutine: each
// call first makes up for the ticks that are due.
package usagehistory

import (
	"maps"
	"sync"
	"time"
)

const (
	tick          = 5 * time.Second
	sweepInterval = 30 * time.Second
	// minInterval is the shortest time between reports that is assumed of a node.
	minInterval = 6 * time.Second
)

// Kind is what a series is about.
type Kind uint8

// Kinds of series.
const (
	Cluster Kind = iota // its id is empty
	Node
	Tenant
	Instance
	Service
)

// Subject names a series.
type Subject struct {
	Kind Kind
	ID   string
}

// Reading is what one instance uses. A negative amount is unknown.
type Reading struct {
	Instance, Tenant string
	VCPUs, MemoryMiB float64
	Service          string // empty if it has none
}

// Sample is the mean usage during the step that begins at Time. One amount may be Unknown.
type Sample struct {
	Time             time.Time
	VCPUs, MemoryMiB float64
}

// Recorder turns the reports of nodes into series. It is safe for concurrent use.
type Recorder struct {
	exists func(Subject) bool
	// Times are durations since origin by the monotonic clock, so setting the wall clock neither
	// reorders nor drops samples.
	origin time.Time

	mu                  sync.Mutex
	nextTick, nextSweep time.Duration
	reports             map[string]report // by node
	series              map[Subject]*series
}

// report is the latest report of a node.
type report struct {
	received time.Duration
	interval time.Duration // estimated time between the node's reports
	readings []Reading
	series   []*series // of the readings' instances, looked up once; nil if one has none
}

// expired reports whether two reports in a row are missing. From then on the node leaves a gap.
func (r report) expired(at time.Duration) bool { return at > r.received+r.interval*5/2 }

// New returns an empty recorder. It drops the series of subjects for which exists returns false.
func New(exists func(Subject) bool) *Recorder {
	now := time.Now()
	return &Recorder{
		exists:  exists,
		origin:  now.Add(-now.Sub(now.Truncate(Day.Step()))), // steps begin at round times
		reports: map[string]report{},
		series:  map[Subject]*series{},
	}
}

// Record takes a node's report of all its running instances.
func (r *Recorder) Record(node string, readings []Reading) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.advance()
	next := report{received: now, interval: minInterval, readings: readings}
	if last, ok := r.reports[node]; ok {
		// The estimate grows slowly, because one long pause is an outage.
		next.interval = max(minInterval, min(now-last.received, 2*last.interval))
	}
	next.series = make([]*series, len(readings))
	for i, reading := range readings {
		next.series[i] = r.seriesOf(Subject{Instance, reading.Instance})
	}
	r.reports[node] = next
}

// Samples returns the samples of a period that ends now, oldest first, without the steps that have
// no data.
func (r *Recorder) Samples(of Subject, p Period) []Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.advance()
	s := r.series[of]
	if s == nil {
		return nil
	}
	return s.samples(p, time.Now().UTC().Add(-now).Round(time.Second), now)
}

// advance runs the ticks and the sweep that are due, and returns the present time.
func (r *Recorder) advance() time.Duration {
	now := time.Since(r.origin)
	for ; r.nextTick <= now; r.nextTick += tick {
		if !r.sample(r.nextTick) {
			r.nextTick = now.Truncate(tick) // the remaining ticks have no reports either
		}
	}
	if now >= r.nextSweep {
		r.nextSweep = now + sweepInterval
		maps.DeleteFunc(r.series, func(of Subject, _ *series) bool { return !r.exists(of) })
		maps.DeleteFunc(r.reports, func(node string, last report) bool { return last.expired(now) && !r.exists(Subject{Node, node}) })
	}
	return now
}

// sample adds the reports that are valid at a time to the series. It returns false if none is.
func (r *Recorder) sample(at time.Duration) bool {
	sums, all, valid := map[Subject]usage{}, unknown, false
	count := func(of Subject, u usage) {
		if sum, ok := sums[of]; ok {
			u = sum.plus(u)
		}
		sums[of] = u
	}
	for node, report := range r.reports {
		if report.expired(at) {
			continue
		}
		total := unknown
		if len(report.readings) == 0 {
			total = usage{}
		}
		for i, reading := range report.readings {
			u := usage{amount(reading.VCPUs), amount(reading.MemoryMiB)}
			report.series[i].add(at, u)
			total = total.plus(u)
			count(Subject{Tenant, reading.Tenant}, u)
			if reading.Service != "" {
				count(Subject{Service, reading.Service}, u)
			}
		}
		r.seriesOf(Subject{Node, node}).add(at, total)
		all, valid = all.plus(total), true
	}
	for of, sum := range sums {
		r.seriesOf(of).add(at, sum)
	}
	if valid {
		r.seriesOf(Subject{Kind: Cluster}).add(at, all)
	}
	return valid
}

// seriesOf finds or creates a subject's series. It returns nil if the subject does not exist.
func (r *Recorder) seriesOf(of Subject) *series {
	s := r.series[of]
	if s == nil && r.exists(of) {
		s = newSeries()
		r.series[of] = s
	}
	return s
}

// amount treats a negative, absurd or NaN value from a node as unknown.
func amount(v float64) float32 {
	if v >= 0 && v < 1e12 {
		return float32(v)
	}
	return Unknown
}
