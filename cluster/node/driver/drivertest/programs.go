package drivertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// The tests in this file hold what real programs rely on, in containers and processes alike.

// inTurn runs tests that need the same of a carrier under one name.
func inTurn(tests ...func(*suite)) func(*suite) {
	return func(s *suite) {
		for _, test := range tests {
			test(s)
		}
	}
}

// says waits until an instance has printed a text.
func (s *suite) says(instance driver.Instance, text string) {
	s.Helper()
	s.eventually("the output "+text, func() bool { return strings.Contains(s.printed(instance), text) })
}

// surroundings runs checks as an ordinary user. Each is a shell command that must succeed.
func surroundings(s *suite) {
	instance := s.instance()
	instance.Spec.User = "1234:1234"
	script := ""
	for name, check := range map[string]string{
		"user":               `[ $(id -u):$(id -g) = 1234:1234 ]`,
		"umask":              `[ $(umask) = 0022 ]`,
		"variables":          `[ "$HOSTNAME" = $(hostname) ] && [ -d "$HOME" ] && [ -n "$PATH" ]`,
		"own name in hosts":  `grep -q "^` + instance.Network.Addresses[0].String() + `.*$HOSTNAME" /etc/hosts`,
		"localhost":          `grep -q "^127.0.0.1.localhost" /etc/hosts && grep -q "^::1.*ip6-localhost" /etc/hosts`,
		"shared memory":      `: >/dev/shm/x && set -- $(df -Pk /dev/shm | tail -1) && [ $2 -ge 65536 ]`,
		"reopened output":    `: >/dev/stdout && : >/dev/stderr && : >/dev/fd/1`,
		"empty input":        `[ -z "$(cat)" ]`,
		"terminals":          `: </dev/ptmx && grep -q "/dev/pts .*gid=5" /proc/mounts`,
		"devices":            `head -c 1 /dev/urandom /dev/random /dev/zero >/dev/null`,
		"open files":         `[ $(ulimit -n) -gt 1024 ] || [ $(ulimit -n) = $(ulimit -Hn) ]`,
		"no ignored signals": `grep -q "^SigIgn:.*[08]0000000$" /proc/self/status`, // 1 to 31: make(1) ignores 32
		"no blocked signals": `grep -q "^SigBlk:.0*$" /proc/self/status`,
		"low ports":          `[ $(cat /proc/sys/net/ipv4/ip_unprivileged_port_start) = 0 ]`,
		"ping":               `grep -q "^0.2147483647" /proc/sys/net/ipv4/ping_group_range`,
	} {
		script += fmt.Sprintf("(%s) || echo fails: %s\n", check, name)
	}
	const bytes = "caf\xe9 \xe2\x82\xac\r\x00end\n" // ISO 8859-1, UTF-8 and control characters
	if got := s.output(instance, script+`printf 'caf\351 \342\202\254\r\000end\n'`); got != bytes {
		s.Errorf("printed %q, want only %q", got, bytes)
	}
}

// stopSignal: the workload's signal reaches the command, and an instance that obeys is not killed.
func stopSignal(s *suite) {
	for _, signal := range []string{"INT", "WINCH"} {
		instance := shell(s.instance(), "trap 'exit 7' "+signal+"; echo ready; while :; do sleep 1 & wait $!; done")
		instance.Spec.StopSignal = cluster.Signal("SIG" + signal)
		s.run(instance)
		s.says(instance, "ready")
		s.must("stop", s.Driver.Stop(s.ctx, instance.ID, Patience/4))
		if status := s.is(instance, driver.Ended); status.Killed || status.ExitCode == nil || *status.ExitCode != 7 {
			s.Errorf("stopped by SIG%s: %+v", signal, status)
		}
	}
}

// orphans: an init reaps what a command that never waits leaves behind.
func orphans(s *suite) {
	instance := shell(s.instance(), `(p=$(true & echo $!); while [ -e /proc/$p ]; do sleep 0.05; done; echo reaped) & exec sleep 1000`)
	instance.Spec.Init = true
	s.run(instance)
	s.says(instance, "reaped")
}

// pidsLimitHit: samples show that an instance could not fork.
func pidsLimitHit(s *suite) {
	instance := shell(s.instance(), "(while :; do sleep 1000 & done) & exec sleep 1000")
	instance.Spec.Requirements.Pids = 20
	s.run(instance)
	s.eventually("a sample at the process limit", func() bool {
		samples, err := s.Driver.(driver.Sampler).Statistics(s.ctx, []string{instance.ID})
		s.must("statistics", err)
		return len(samples) == 1 && samples[0].AtPidsLimit
	})
}

// childOutOfMemory: a killed child does not hide how the command ended, nor mark the next run.
func childOutOfMemory(s *suite) {
	instance := shell(s.instance(), "[ -e /once ] && exit 0; : >/once; tail /dev/zero; sleep 0.2; exit 3")
	instance.Spec.Requirements.MemoryMiB = cluster.MinMemoryMiB
	s.create(instance)
	for _, want := range []string{driver.ExitReason(3, true), driver.ExitReason(0, false)} {
		s.start(instance)
		if status := s.becomes(instance, driver.Ended); status.Reason != want {
			s.Errorf("the reason is %q, want %q", status.Reason, want)
		}
	}
}

// nestedVolumes: a volume inside another one is not hidden, whatever their order, and whichever
// comes later.
func nestedVolumes(s *suite) {
	inner, outer, innermost := s.files("/srv/app/uploads"), s.files("/srv/app"), s.files("/srv/app/uploads/a/b")
	instance := shell(s.instance(), "for d in . uploads uploads/a/b; do echo $d >>/srv/app/$d/note; done")
	instance.Volumes = []driver.Volume{inner}
	s.create(instance)
	instance.Generation, instance.Volumes = 2, []driver.Volume{innermost, inner, outer}
	s.run(instance)
	s.becomes(instance, driver.Ended)
	s.wantNote(outer, ".\n")
	s.wantNote(inner, "uploads\n")
	s.wantNote(innermost, "uploads/a/b\n")
}

// volumeOverFiles: an empty volume begins with what the instance wrote at its target before. It is
// filled once per attachment, and by Create, so that a Delete may follow without a Start.
func volumeOverFiles(s *suite) {
	instance := shell(s.instance(), "mkdir -p /data; echo row >>/data/note")
	with := func(volumes ...driver.Volume) driver.Instance {
		instance.Generation++
		instance.Volumes = volumes
		return instance
	}
	run := func(instance driver.Instance) {
		s.run(instance)
		s.becomes(instance, driver.Ended)
	}
	v := s.files("/data")
	empty := func() { s.must("empty the volume", os.Remove(filepath.Join(v.Place.Directory, "note"))) }
	run(instance)
	run(with(v))
	s.wantNote(v, "row\nrow\n")
	empty()
	run(with(v, s.files("/other")))
	s.wantNote(v, "row\n")
	empty()
	run(with())
	s.must("create", s.Driver.Create(s.ctx, with(v), nil))
	s.must("delete", s.Driver.Delete(s.ctx, instance.ID))
	s.wantNote(v, "row\nrow\n")
}
