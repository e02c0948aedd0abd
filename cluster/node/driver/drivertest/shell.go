package drivertest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// forever runs until it is asked to stop, and then ends at once.
const forever = "; trap 'exit 0' TERM; while :; do sleep 1 & wait $!; done"

// output runs a script to its end and returns what it printed.
func (s *suite) output(instance driver.Instance, script string) string {
	s.Helper()
	instance = shell(instance, script)
	s.run(instance)
	s.becomes(instance, driver.Ended)
	return s.printed(instance)
}

func (s *suite) printed(instance driver.Instance) string {
	s.Helper()
	logger, ok := s.Driver.(driver.Logger)
	if !ok {
		s.Fatal("a driver that runs a shell must keep what it prints")
	}
	var text bytes.Buffer
	s.must("logs", logger.Logs(s.ctx, instance.ID, -1, false, &text))
	return text.String()
}

// disk writes a line at every start: a file written before a stop is there after the next start,
// and in the next generation.
func disk(s *suite) {
	s.needs(s.Shell, "a shell in its instances")
	instance := shell(s.instance(), "echo kept >>/file; wc -l </file"+forever)
	s.create(instance)
	want := ""
	for i := range 3 {
		if i == 2 {
			instance.Generation = 2
			s.create(instance)
		}
		want += fmt.Sprintf("%d\n", i+1)
		s.start(instance)
		s.eventually("output "+want, func() bool { return strings.ReplaceAll(s.printed(instance), " ", "") == want })
		s.stop(instance)
	}
}

func commandAndEnvironment(s *suite) {
	s.needs(s.Shell, "a shell in its instances")
	instance := s.instance()
	instance.Spec.Environment = map[string]string{"GREETING": "good  'morning'", "EMPTY": ""}
	got := s.output(instance, `echo "[$GREETING] [${EMPTY-unset}]"; hostname`)
	if want := "[good  'morning'] []\n" + instance.Name + "\n"; got != want {
		s.Errorf("printed %q, want %q", got, want)
	}
}

func logs(s *suite) {
	logger, ok := s.Driver.(driver.Logger)
	s.needs(s.Shell && ok, "a shell whose output is kept")
	instance := shell(s.instance(), "echo one; echo two >&2; echo three; exit 0")
	s.run(instance)
	s.becomes(instance, driver.Ended)
	for lines, want := range map[int]string{-1: "one\ntwo\nthree\n", 0: ""} {
		var text bytes.Buffer
		if err := logger.Logs(s.ctx, instance.ID, lines, false, &text); err != nil {
			s.Errorf("last %d lines: %v", lines, err)
		}
		if !sameLines(text.String(), want) {
			s.Errorf("last %d lines are %q, want %q", lines, text.String(), want)
		}
	}
	var last bytes.Buffer
	if err := logger.Logs(s.ctx, instance.ID, 1, false, &last); err != nil || strings.Count(last.String(), "\n") != 1 {
		s.Errorf("the last line is %q, %v", last.String(), err)
	}
	following := shell(s.instance(), "echo begun; sleep 1; echo ended")
	s.run(following)
	var text bytes.Buffer
	if err := logger.Logs(s.ctx, following.ID, -1, true, &text); err != nil {
		s.Errorf("follow: %v", err)
	}
	if text.String() != "begun\nended\n" {
		s.Errorf("followed %q", text.String())
	}
}

// longLines: the last lines are whole, however long they are, and one that is not finished is seen
// at once, also by who follows.
func longLines(s *suite) {
	logger, ok := s.Driver.(driver.Logger)
	s.needs(s.Shell && ok, "a shell whose output is kept")
	long := func(letter string) string { return strings.Repeat(letter, 100_000) + "\n" }
	instance := shell(s.instance(), `line() { head -c 100000 /dev/zero | tr '\000' "$1"; echo; }
line a; line b; line c; printf 'name? '; while [ ! -e /answer ]; do sleep 0.1; done; echo given; printf 'bye'`+forever)
	s.run(instance)
	last := func(lines int) string {
		var text bytes.Buffer
		if err := logger.Logs(s.ctx, instance.ID, lines, false, &text); err != nil {
			s.Errorf("last %d lines: %v", lines, err)
		}
		return text.String()
	}
	s.eventually("the question", func() bool { return last(1) == "name? " })
	for lines, want := range map[int]string{2: long("c") + "name? ", 3: long("b") + long("c") + "name? ", -1: long("a") + long("b") + long("c") + "name? "} {
		if got := last(lines); got != want {
			s.Errorf("the last %d lines have %d bytes, want %d: %.20q", lines, len(got), len(want), got)
		}
	}

	ctx, leave := context.WithCancel(s.ctx)
	defer leave()
	asked, done := &signalled{text: "name? ", seen: make(chan struct{})}, &signalled{text: "bye", seen: make(chan struct{})}
	left := make(chan error, 1)
	go func() { left <- logger.Logs(ctx, instance.ID, 2, true, io.MultiWriter(asked, done)) }()
	for _, seen := range []*signalled{asked, done} {
		select {
		case <-seen.seen:
		case <-time.After(Patience):
			s.Fatalf("who follows does not see %q", seen.text)
		}
		if _, err := s.Driver.(driver.Executor).Exec(s.ctx, instance.ID, execution("echo >/answer")); err != nil {
			s.Fatal(err)
		}
	}
	leave()
	<-left
	if got := string(done.all); !strings.HasSuffix(got, "c\nname? given\nbye") || strings.Contains(got, "a") && len(got) > 300_000 {
		s.Errorf("who follows saw %d bytes, at the end %q", len(got), got[max(0, len(got)-40):])
	}
}

// sameLines compares output of two streams, whose order between them is the carrier's.
func sameLines(got, want string) bool {
	for line := range strings.Lines(want) {
		if !strings.Contains(got, line) {
			return false
		}
	}
	return len(got) == len(want)
}

// cgroup reads a limit from inside, under version 1 or 2.
func cgroup(v1, v2 string) string {
	return fmt.Sprintf("cat /sys/fs/cgroup/%s 2>/dev/null || cat /sys/fs/cgroup/%s\n", v2, v1)
}

func memory(s *suite) {
	s.needs(s.Shell, "a shell in its instances")
	instance := s.instance()
	instance.Spec.Requirements.MemoryMiB = 40
	got := s.output(instance, cgroup("memory/memory.limit_in_bytes", "memory.max"))
	if want := fmt.Sprintln(40 << 20); got != want {
		s.Errorf("the limit seen from inside is %q, want %q", got, want)
	}
	greedy := s.instance()
	greedy.Spec.Requirements.MemoryMiB = cluster.MinMemoryMiB // it must start all the same
	greedy = shell(greedy, "exec tail /dev/zero")
	s.run(greedy)
	status := s.becomes(greedy, driver.Ended)
	if !strings.Contains(status.Reason, "out of memory") || status.Interrupted {
		s.Errorf("after it took more memory than it may: %+v", status)
	}
}

// A service changes the requirements of an instance in a new generation.
func newLimits(s *suite) {
	s.needs(s.Shell, "a shell in its instances")
	instance := shell(s.instance(), "echo $("+
		cgroup("memory/memory.limit_in_bytes", "memory.max")+cgroup("pids/pids.max", "pids.max")+")")
	for n, memory := range []int64{40, 60, 200} { // the last also changes the size of /dev/shm
		needs := &instance.Spec.Requirements
		needs.MemoryMiB, needs.Pids = memory, memory+1
		s.run(instance)
		s.becomes(instance, driver.Ended)
		if got, want := s.printed(instance), fmt.Sprintln(memory<<20, memory+1); !strings.HasSuffix(got, want) {
			s.Errorf("run %d printed %q, want the limits %q", n+1, got, want)
		}
		instance.Generation++
	}
	beyondReservation(s)
}

// An instance may use more than it reserves, and is then the OOM killer's first victim, even if
// each of its processes is small. Without limits it loses that rank again.
func beyondReservation(s *suite) {
	readLimit := cgroup("memory/memory.limit_in_bytes", "memory.max")
	instance := shell(s.instance(), "echo $("+readLimit+"cat /proc/self/oom_score_adj)\n"+
		"[ $("+readLimit+") -lt 100000000 ] && exit\n"+
		"head -c 40000000 /dev/zero >/dev/shm/big; until grep -qx 1000 /proc/$$/oom_score_adj; do sleep 0.1; done")
	instance.Spec.Requirements.MemoryMiB, instance.Spec.Requirements.Limits = 30, cluster.Limits{VCPUs: 2 * cluster.VCPU, MemoryMiB: 200}
	s.run(instance)
	s.eventually("it has seen its rank", func() bool {
		_, err := s.Driver.(driver.Sampler).Statistics(s.ctx, []string{instance.ID})
		s.must("statistics", err)
		status, err := s.Driver.Status(s.ctx, instance.ID)
		return err == nil && status.Condition == driver.Ended
	})
	var limit, score int
	printed := s.printed(instance)
	if fmt.Sscan(printed, &limit, &score); limit != 200<<20 || score < 900 || score >= 1000 {
		s.Errorf("memory limit and OOM score at the start: %q", printed)
	}
	instance.Generation++
	instance.Spec.Requirements.Limits = cluster.Limits{}
	s.run(instance)
	s.becomes(instance, driver.Ended)
	last := strings.TrimPrefix(s.printed(instance), printed)
	if fmt.Sscan(last, &limit, &score); limit != 30<<20 || score >= 900 {
		s.Errorf("memory limit and OOM score without limits: %q", last)
	}
}

func pids(s *suite) {
	s.needs(s.Shell, "a shell in its instances")
	instance := s.instance()
	instance.Spec.Requirements.Pids = 20
	got := s.output(instance, cgroup("pids/pids.max", "pids.max")+"(i=0; while [ $i -lt 60 ]; do sleep 5 & i=$((i+1)); done) 2>&1 | head -c 4000")
	if !strings.HasPrefix(got, "20\n") || !strings.Contains(got, "fork") {
		s.Errorf("with 20 pids, a start of 60 processes printed %q", got)
	}
}

func cpu(s *suite) {
	s.needs(s.Shell, "a shell in its instances")
	instance := s.instance()
	instance.Spec.Requirements.VCPUs = 250
	got := strings.Fields(s.output(instance, "cat /sys/fs/cgroup/cpu.max 2>/dev/null || cat /sys/fs/cgroup/cpu/cpu.cfs_quota_us /sys/fs/cgroup/cpu/cpu.cfs_period_us"))
	var quota, period int
	if len(got) == 2 {
		fmt.Sscan(got[0], &quota)
		fmt.Sscan(got[1], &period)
	}
	if quota == 0 || quota*4 != period {
		s.Errorf("quota and period seen from inside are %q, want a quarter of a processor", got)
	}
}

func statistics(s *suite) {
	sampler, ok := s.Driver.(driver.Sampler)
	s.needs(ok, "statistics")
	instance, stopped := s.instance(), s.instance()
	s.run(instance)
	s.create(stopped)
	ids := []string{instance.ID, stopped.ID, "nobody"}
	s.eventually("a rate of processor time", func() bool {
		samples, err := sampler.Statistics(s.ctx, ids)
		s.must("statistics", err)
		if len(samples) != 1 || samples[0].Instance != instance.ID {
			s.Fatalf("sampled %+v, want the running instance only", samples)
		}
		if got := samples[0]; got.Pids < 1 || got.MemoryMiB < 0 {
			s.Fatalf("sampled %+v", got)
		}
		return samples[0].CPU >= 0
	})
	begun := time.Now()
	if _, err := sampler.Statistics(s.ctx, ids); err != nil {
		s.Errorf("statistics: %v", err)
	}
	s.Logf("a sample took %s", time.Since(begun))
}
