package drivertest

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// inside runs a script in a running instance, and returns the words that it prints.
func (s *suite) inside(instance driver.Instance, script string) string {
	s.Helper()
	var out strings.Builder
	e := execution(script)
	e.Stdout, e.Stderr = &out, &out
	code, err := s.Driver.(driver.Executor).Exec(s.ctx, instance.ID, e)
	if s.must("exec", err); code != 0 {
		s.Fatalf("%q ended with %d: %s", script, code, out.String())
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

// resized checks that new limits apply at once and to later runs, and that a limit below the
// current usage changes nothing.
func resized(s *suite) {
	instance := s.instance()
	needs := &instance.Spec.Requirements
	resize := func(cpu cluster.CPU, memory int64) error {
		needs.VCPUs, needs.MemoryMiB = cpu, memory
		return s.Driver.(driver.Resizer).Resize(s.ctx, instance.ID, *needs)
	}
	has := func(when string, cpu cluster.CPU, memory int64) {
		s.Helper()
		got := s.inside(instance, cgroup("memory/memory.limit_in_bytes", "memory.max")+cgroup("cpu/cpu.cfs_quota_us", "cpu.max"))
		if want := fmt.Sprint(memory<<20, " ", int64(cpu)*100, " "); !strings.HasPrefix(got+" ", want) {
			s.Fatalf("%s: the limits are %q, want %q", when, got, want)
		}
	}
	s.must("resize an absent instance", resize(500, 100))
	s.run(instance)
	started := s.is(instance, driver.Running).Started
	s.must("grow", resize(750, 400))
	has("grown", 750, 400)
	s.inside(instance, "head -c 50000000 /dev/zero >/dev/shm/big")
	s.refused("shrink below the use", resize(250, 40), cluster.ErrConflict)
	has("refused", 750, 400)
	s.must("shrink", resize(600, 300))
	has("shrunk", 600, 300)
	if now := s.is(instance, driver.Running).Started; !now.Equal(started) {
		s.Errorf("it was restarted at %s", now)
	}
	s.stop(instance)
	s.start(instance)
	has("in the next run", 600, 300)
	if s.Interrupt != nil {
		s.Interrupt(s.T)
		s.becomes(instance, driver.Ended)
		s.start(instance)
		has("after a crash of its engine", 600, 300)
	}
	s.stop(instance)
	instance.Generation++
	s.run(instance)
	has("in the next generation", 600, 300)
	if got := s.inside(instance, "grep ' /dev/shm ' /proc/mounts"); !strings.Contains(got, "size=153600k") {
		s.Errorf("/dev/shm does not follow the memory: %s", got)
	}

	score := func(d driver.Driver) (n int) {
		_, err := d.(driver.Sampler).Statistics(s.ctx, []string{instance.ID})
		s.must("statistics", err)
		fmt.Sscan(s.inside(instance, "cat /proc/1/oom_score_adj"), &n)
		return n
	}
	needs.Limits.MemoryMiB = 300
	s.inside(instance, "head -c 50000000 /dev/zero >/dev/shm/big")
	for _, step := range []struct {
		reserved    int64
		least, most int
	}{{20, 1000, 1000}, {200, 1, 999}, {300, 0, 0}} {
		s.must("change the reservation", resize(600, step.reserved))
		for _, d := range []driver.Driver{s.Driver, s.Reopen(s.T)} {
			if got := score(d); got < step.least || got > step.most {
				s.Errorf("with a reservation of %d MiB its OOM score is %d", step.reserved, got)
			}
		}
	}
	has("with a limit", 600, 300)
}
