package bench

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/localimage"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// What BenchmarkPeers does in its test machines. It removes nothing, because the machine ends with
// it.

const (
	settleTime = 30 * time.Second // at least, before memory is read
	restTime   = time.Second      // between rows, for the background work that the last one left
)

// keeper is a cluster's first service. It stays, so that later ones find their network ready.
var keeper = service{name: "keeper", count: 1, cpus: 0.5, memoryMiB: 16}

// requireTestMachine keeps peers away from the user's engine and network.
func requireTestMachine(b *testing.B) {
	b.Helper()
	if init, _ := os.ReadFile("/proc/1/cmdline"); !bytes.HasPrefix(init, []byte("testmachine-init\x00")) {
		b.Fatal("this runs only in bin/testmachine; use `make bench`")
	}
}

// ready returns the machine's engine, with the image in it.
func (p peer) ready(b *testing.B, m *machine) bare {
	requireTestMachine(b)
	e := newBare(b)
	require.NoError(b, localimage.Busybox(b.Context(), e.engine, recipe.Image))
	if p.prepare != nil {
		p.prepare(m, e)
	}
	info, err := e.engine.Info(b.Context())
	require.NoError(b, err)
	fmt.Printf(engineLine, info.ServerVersion, info.Driver)
	time.Sleep(restTime)
	return e
}

func (p peer) measureTimes(b *testing.B, m *machine, wanted []row) {
	record := func(r row, pause time.Duration, seconds func() float64) {
		if slices.Contains(wanted, r) {
			time.Sleep(pause)
			fmt.Printf(figureLine, r.key, seconds())
		}
	}
	e := p.ready(b, m)
	start := p.start
	if slices.Contains(wanted, rowCompose) {
		start = p.compose
	}
	begun := time.Now()
	w := newStopwatch(e, start(m, e))
	up := time.Since(begun).Seconds()
	up += w.deploy(keeper)
	record(rowCluster, 0, func() float64 { return up })
	record(rowOne, restTime, func() float64 { return w.deploy(service{name: "one", count: 1, cpus: 0.5, memoryMiB: 16}) })
	record(rowCrash, restTime, func() float64 { return w.crash(keeper) })
	// Stop-first is every peer's default, and the only order that Nomad has.
	record(rowUpdate, 0, func() float64 { return w.update("web", cluster.StopFirst) })
	fifty := func() float64 { return w.deploy(service{name: "fifty", count: 50, cpus: 0.1, memoryMiB: 16}) }
	record(rowFifty, 2*restTime, fifty)
	record(rowCompose, 2*restTime, fifty)
}

// measureMemory idles with one container until its input ends. The engine's growth is that of its
// RSS, because its PSS depends on how many other engines share its program.
func (p peer) measureMemory(b *testing.B, m *machine) {
	e := p.ready(b, m)
	before, _ := memory(b)
	newStopwatch(e, p.start(m, e)).deploy(keeper)
	fmt.Print(readyLine)
	time.Sleep(settleTime)
	_, err := io.Copy(io.Discard, os.Stdin)
	require.NoError(b, err)
	engine, daemons := memory(b)
	growth := engine.rss - before.rss
	fmt.Printf(figureLine, rowPSS.key, mebibytes(daemons.pss+growth))
	fmt.Printf(figureLine, rowGrowth.key, mebibytes(growth))
}

// memory sums the test machine's processes: dockerd and containerd, and all others except
// containers, their shims, the machine's init and the benchmark.
func memory(b *testing.B) (engine, daemons usage) {
	all, err := machinetest.Processes()
	require.NoError(b, err)
	shims := map[int]bool{}
	for _, p := range all {
		shims[p.PID] = strings.HasPrefix(filepath.Base(p.Args[0]), "containerd-shim")
	}
	for _, p := range all {
		if p.PID == 1 || p.PID == os.Getpid() || shims[p.PID] || shims[p.Parent] {
			continue
		}
		used, err := readUsage("/proc/" + strconv.Itoa(p.PID))
		if err != nil && !p.Running() {
			continue
		}
		require.NoError(b, err)
		if used.name == "dockerd" || used.name == "containerd" {
			engine = engine.plus(used)
		} else {
			daemons = daemons.plus(used)
		}
	}
	return engine, daemons
}
