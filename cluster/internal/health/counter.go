package health

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

const (
	// A starting instance is checked at a fifth of its age, within these bounds.
	firstPeriod = 100 * time.Millisecond
	fastPeriod  = time.Second
	// between the end of a slow check and the next one
	minPause = 10 * time.Millisecond
	// A new reason for the same status is reported after a delay that doubles between these bounds,
	// because each report is a write to the store, and output often contains the time.
	firstQuiet = time.Second
	lastQuiet  = 5 * time.Minute
)

// counter turns the results of checks into verdicts. It is pure.
type counter struct {
	interval time.Duration
	retries  int
	started  time.Time
	passed   bool // since the program started
	failures int  // in a row
	// Failures of checks that begin earlier do not count. So checks that are made more often than
	// the interval do not use up the retries.
	due time.Time

	reported   cluster.Verdict
	reportedAt time.Time
	quiet      time.Duration
}

func newCounter(h cluster.Health, seed cluster.HealthStatus, now time.Time) *counter {
	c := &counter{
		interval: time.Duration(h.Interval), retries: h.Retries, started: now,
		reported: cluster.Verdict{Status: seed}, reportedAt: now, quiet: firstQuiet,
	}
	switch seed {
	case cluster.HealthPassing:
		c.passed = true
	case cluster.HealthFailing:
		c.failures, c.due = c.retries, now.Add(c.interval)
	case cluster.HealthFailed:
		c.failures = 2 * c.retries
	default:
		c.reported.Status = cluster.HealthStarting
		c.due = now.Add(time.Duration(h.StartPeriod) + c.interval)
	}
	return c
}

// count takes the result of a check that began at a time, and returns the verdict if it is to be
// reported.
func (c *counter) count(result Result, begun time.Time) (verdict cluster.Verdict, changed bool) {
	switch {
	case result.Outcome == Pass:
		c.passed, c.failures, c.due = true, 0, time.Time{}
	case result.Outcome == Unknown, begun.Before(c.due):
	case result.Outcome == Unreachable && c.failures >= c.retries:
	default:
		if begun.Sub(c.due) > fastPeriod {
			c.due = begun
		}
		c.failures, c.due = min(c.failures+1, 2*c.retries), c.due.Add(c.interval)
	}
	if verdict.Status = c.status(); verdict.Status != cluster.HealthPassing {
		verdict.Reason, verdict.Cause, verdict.Output = result.Reason, result.Cause, result.Output
	}
	switch {
	case verdict.Status != c.reported.Status:
		c.quiet = firstQuiet
	case verdict == c.reported, begun.Sub(c.reportedAt) < c.quiet:
		return c.reported, false
	default:
		c.quiet = min(2*c.quiet, lastQuiet)
	}
	c.reported, c.reportedAt = verdict, begun
	return verdict, true
}

func (c *counter) status() cluster.HealthStatus {
	switch {
	case c.failures >= 2*c.retries:
		return cluster.HealthFailed
	case c.failures >= c.retries:
		return cluster.HealthFailing
	case c.passed:
		return cluster.HealthPassing
	}
	return cluster.HealthStarting
}

// period is the time from the beginning of the last check to that of the next one.
func (c *counter) period(last Result, begun time.Time) time.Duration {
	switch status := c.status(); {
	case !c.passed && status != cluster.HealthFailed:
		return min(max(begun.Sub(c.started)/5, firstPeriod), fastPeriod)
	case last.Outcome == Unreachable && status != cluster.HealthPassing:
		return fastPeriod // it costs the program nothing, and the path may be back at any time
	}
	return c.interval
}
