package install_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// BenchmarkEdgeRun compares `ciao edge run`, which another member carries out, with `ciao create
// instance --wait` in that member's own cluster. The two alternate, and their CNCI runs already.
// Run it once, in bin/testmachine.
func BenchmarkEdgeRun(b *testing.B) {
	require.Machine(b)
	machines := computers(b, 2)
	dockerEngine(b)
	asker, host := machines[0], machines[1]
	token := asker.edge("create", "--cpus", "0", "-f", "{{.token}}")
	host.edge("join", asker.address, token)
	asker.knows(host)
	b.ReportMetric(host.memoryMiB(), "idle-MiB")

	local := func(args ...string) { host.cluster(append([]string{"--tenant", "edge"}, args...)...) }
	local("create", "workload", requestFile(b, "{name: local, kind: container, image: '"+busybox+"', command: [sleep, '86400'], on_exit: restart, requirements: {vcpus: 0.1, memory_mib: 16}}"))
	var remote, direct []float64
	for round := range 12 {
		begun := time.Now()
		asker.edge("run", "--name", "remote", "--cpus", "0.1", "--memory", "16", busybox, "sleep", "86400")
		remote = append(remote, time.Since(begun).Seconds())
		if round == 0 {
			b.ReportMetric(remote[0], "first-s")
			b.ReportMetric(host.memoryMiB(), "hosting-MiB")
		}
		asker.edge("stop", "remote")
		begun = time.Now()
		local("create", "instance", "local", "--name", "local", "--wait")
		direct = append(direct, time.Since(begun).Seconds())
		local("delete", "instance", "local", "--wait")
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all[1:]))[len(all[1:])/2] }
	b.ReportMetric(median(remote), "edge-s")
	b.ReportMetric(median(direct), "local-s")
	b.ReportMetric(median(remote)/median(direct), "x-local")
	b.ReportMetric(0, "ns/op")
	asker.edge("exit")
	host.edge("exit")
}

var residentSizes = regexp.MustCompile(`RssAnon:\s+(\d+) kB\nRssFile:\s+(\d+) kB`)

// memoryMiB returns the resident memory of the machine's daemons. They share their program, so it
// counts once.
func (c computer) memoryMiB() float64 {
	var private, program int
	for _, p := range machinetest.Find(c.t, machinetest.Marked(supervise.Mark, install.DefaultName+c.Root)) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID)) // it may have ended
		if found := residentSizes.FindStringSubmatch(string(status)); found != nil {
			anonymous, _ := strconv.Atoi(found[1]) // digits
			file, _ := strconv.Atoi(found[2])
			private, program = private+anonymous, max(program, file)
		}
	}
	return float64(private+program) / 1024
}
