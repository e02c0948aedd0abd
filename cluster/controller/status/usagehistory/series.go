package usagehistory

import "time"

// Period is how far back a history reaches.
type Period int

// The periods that are kept.
const (
	Hour Period = iota
	Day
)

const (
	hourSteps = 120
	daySteps  = 96
)

// Step is the time that one sample of the period averages.
func (p Period) Step() time.Duration {
	if p == Day {
		return 24 * time.Hour / daySteps
	}
	return time.Hour / hourSteps
}

// Unknown stands for an amount that was not measured.
const Unknown = -1

// usage is vCPUs and MiB of memory.
type usage [2]float32

var unknown = usage{Unknown, Unknown}

// plus adds the known amounts of two usages.
func (u usage) plus(other usage) usage {
	for i, amount := range other {
		if amount != Unknown {
			u[i] = max(u[i], 0) + amount
		}
	}
	return u
}

// series is the history of one instance, tenant or node. Its size is fixed.
type series struct {
	hour  [hourSteps]usage
	day   [daySteps]usage
	heads [2]head // by Period
}

// head is the newest step of a ring.
type head struct {
	step   int64     // counted from the recorder's origin
	counts [2]uint16 // of the values in each of its means
}

func newSeries() *series {
	s := new(series)
	for _, p := range []Period{Hour, Day} {
		for i := range s.ring(p) {
			s.ring(p)[i] = unknown
		}
	}
	return s
}

func (s *series) ring(p Period) []usage {
	if p == Day {
		return s.day[:]
	}
	return s.hour[:]
}

// add includes a value in the means of the steps that contain a time. Times must not decrease.
// A nil series ignores it.
func (s *series) add(at time.Duration, u usage) {
	if s == nil {
		return
	}
	for _, p := range []Period{Hour, Day} {
		ring, h, step := s.ring(p), &s.heads[p], int64(at/p.Step())
		size := int64(len(ring))
		if step > h.step {
			for skipped := max(h.step+1, step-size+1); skipped <= step; skipped++ {
				ring[skipped%size] = unknown
			}
			*h = head{step: step}
		}
		mean := &ring[step%size]
		for i, amount := range u {
			if amount != Unknown {
				h.counts[i]++
				known := max(mean[i], 0)
				mean[i] = known + (amount-known)/float32(h.counts[i])
			}
		}
	}
}

// samples returns the steps with data of the period that ends at origin+now.
func (s *series) samples(p Period, origin time.Time, now time.Duration) (samples []Sample) {
	ring := s.ring(p)
	size := int64(len(ring))
	for step := max(0, int64(now/p.Step())-size+1); step <= s.heads[p].step; step++ {
		if u := ring[step%size]; u != unknown {
			samples = append(samples, Sample{origin.Add(time.Duration(step) * p.Step()), float64(u[0]), float64(u[1])})
		}
	}
	return samples
}
