package bench

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// idleTime is how long nothing happens.
const idleTime = time.Minute

// BenchmarkIdle measures the CPU time (including that of exited children) and memory of the daemons
// of `ciao init`, with one running container and no requests. The engine and the container are not
// counted. At the end it enables the ingress, with one route, and compares the anonymous memory of
// the idle proxy with the scheduler's. Run it in bin/testmachine.
func BenchmarkIdle(b *testing.B) {
	m, c := newFirstMachine(b)
	var took medians
	for b.Loop() {
		before := m.daemons()
		time.Sleep(idleTime)
		after := m.daemons()
		total := usage{}
		byName := map[string]usage{}
		for pid, now := range after {
			used := now
			used.processor -= before[pid].processor
			total = total.plus(used)
			byName[now.name] = byName[now.name].plus(used)
		}
		took.add("%-of-a-core", percent(total))
		took.add("pss-MiB", mebibytes(total.pss))
		took.add("anonymous-MiB", mebibytes(total.anonymous))
		for name, used := range byName {
			b.Logf("%-12s %.2f %% of a core, %5.1f MiB PSS", name, percent(used), mebibytes(used.pss))
		}
	}
	proxy, scheduler := m.idleProxy(c)
	took.add("proxy-anonymous-MiB", proxy)
	took.add("proxy-x-of-scheduler", proxy/scheduler)
	took.report(b)
}

// BenchmarkIdleControllers measures what each of three controllers writes to disk, with its logs,
// and its CPU time, with one running container and no requests. It reports the highest of the
// three, and the mean of all rounds, because a median would hide rare writes. "machine" adds a
// third of all other daemons.
func BenchmarkIdleControllers(b *testing.B) {
	m := newMachine(b)
	m.run(m.program("singlevm"), "setup", "--nodes", "3", "--controllers", "3")
	operator := m.operator()
	_, err := operator.CreateWorkload(b.Context(), recipe)
	require.NoError(b, err)
	m.tenant(b.Context(), operator, recipe.Name)
	time.Sleep(idleTime / 2) // for the last writes of the setup
	before, begun := m.marked(singlevm.ClusterName), time.Now()
	for b.Loop() {
		time.Sleep(idleTime)
	}
	seconds := time.Since(begun).Seconds()
	var controller, others struct{ megabytes, percent float64 }
	for pid, now := range m.marked(singlevm.ClusterName) {
		megabytes := float64(now.written-before[pid].written) / 1e6 * (24 * time.Hour).Seconds() / seconds
		percent := 100 * (now.processor - before[pid].processor).Seconds() / seconds
		b.Logf("%-12s %.2f %% of a core, %5.1f MB a day", now.name, percent, megabytes)
		switch {
		case now.name != "controller":
			others.megabytes, others.percent = others.megabytes+megabytes/3, others.percent+percent/3
		case now.written == 0:
			b.Fatal("the kernel does not count the writes to this file system")
		default:
			controller.megabytes, controller.percent = max(controller.megabytes, megabytes), max(controller.percent, percent)
		}
	}
	b.ReportMetric(controller.megabytes, "controller-MB/day")
	b.ReportMetric(controller.megabytes+others.megabytes, "machine-MB/day")
	b.ReportMetric(controller.percent, "controller-%-of-a-core")
	b.ReportMetric(controller.percent+others.percent, "machine-%-of-a-core")
}

// idleProxy enables the ingress, and returns the anonymous memory of two daemons after idleTime.
func (m *machine) idleProxy(c *client.Client) (proxyMiB, schedulerMiB float64) {
	keeper, err := c.Instance(m.Context(), "keeper")
	require.NoError(m, err)
	m.serveIngress(c, api.UpdateIngress{Nodes: &[]string{keeper.Node}})
	m.addRoute(c)
	time.Sleep(idleTime)
	mib := map[string]float64{}
	for _, daemon := range m.daemons() {
		mib[daemon.name] += mebibytes(daemon.anonymous)
	}
	if mib["ingress"] == 0 || mib["scheduler"] == 0 {
		m.Fatalf("the proxy or the scheduler is missing from %v", mib)
	}
	return mib["ingress"], mib["scheduler"]
}

func percent(u usage) float64       { return 100 * u.processor.Seconds() / idleTime.Seconds() }
func mebibytes(bytes int64) float64 { return float64(bytes) / (1 << 20) }
func (u usage) plus(other usage) usage {
	return usage{u.name, u.processor + other.processor, u.rss + other.rss, u.pss + other.pss, u.anonymous + other.anonymous, u.written + other.written}
}

// usage is what a process has taken so far, and holds.
type usage struct {
	name      string
	processor time.Duration
	rss, pss  int64 // bytes; pss counts a page shared by n processes as 1/n
	anonymous int64 // bytes that no file backs: heaps and stacks
	written   int64 // bytes that it has caused to be written to disk, in whole pages
}

// daemons are the processes of firstMachine, by id: all that carry its mark.
func (m *machine) daemons() map[int]usage { return m.marked(install.DefaultName + firstMachine.Root) }

// marked returns the processes that carry a cluster's mark, by id.
func (m *machine) marked(cluster string) map[int]usage {
	m.Helper()
	mark := []byte(supervise.Mark + "=" + cluster + "\x00")
	found := map[int]usage{}
	all, err := filepath.Glob("/proc/[0-9]*")
	require.NoError(m, err)
	for _, directory := range all {
		pid, _ := strconv.Atoi(filepath.Base(directory))
		environment, err := os.ReadFile(filepath.Join(directory, "environ"))
		if err != nil || !bytes.Contains(append([]byte{0}, environment...), append([]byte{0}, mark...)) {
			continue
		}
		used, err := readUsage(directory)
		require.NoError(m, err)
		found[pid] = used
	}
	if len(found) < 5 {
		m.Fatalf("%d processes carry the cluster's mark, fewer than there are daemons", len(found))
	}
	return found
}

// readUsage reads proc(5): stat, in ticks of 1/100 s, smaps_rollup, io, and cmdline for the name.
func readUsage(directory string) (usage, error) {
	stat, err := os.ReadFile(filepath.Join(directory, "stat"))
	if err != nil {
		return usage{}, err
	}
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	ticks := int64(0)
	for _, field := range fields[11:15] { // utime, stime, and those of children that ended
		n, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return usage{}, fmt.Errorf("%s/stat: %w", directory, err)
		}
		ticks += n
	}
	used := usage{processor: time.Duration(ticks) * 10 * time.Millisecond}
	maps, err := os.ReadFile(filepath.Join(directory, "smaps_rollup"))
	if err != nil {
		return usage{}, err
	}
	for line := range strings.Lines(string(maps)) {
		var kib int64
		if _, err := fmt.Sscanf(line, "Rss: %d kB", &kib); err == nil {
			used.rss = kib << 10
		}
		if _, err := fmt.Sscanf(line, "Pss: %d kB", &kib); err == nil {
			used.pss = kib << 10
		}
		if _, err := fmt.Sscanf(line, "Anonymous: %d kB", &kib); err == nil {
			used.anonymous = kib << 10
		}
	}
	counters, err := os.ReadFile(filepath.Join(directory, "io"))
	if err != nil {
		return usage{}, err
	}
	for line := range strings.Lines(string(counters)) {
		_, _ = fmt.Sscanf(line, "write_bytes: %d", &used.written) // the other lines do not match
	}
	used.name, err = daemonName(directory)
	return used, err
}

// daemonName is the role of a ciao daemon, else the program's name.
func daemonName(directory string) (string, error) {
	line, err := os.ReadFile(filepath.Join(directory, "cmdline"))
	if err != nil {
		return "", err
	}
	words := strings.Split(strings.TrimRight(string(line), "\x00"), "\x00")
	if len(words) > 2 && words[1] == "run" {
		return words[2], nil
	}
	return filepath.Base(words[0]), nil
}
