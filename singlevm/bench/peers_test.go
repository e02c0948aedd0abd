package bench

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// row is a line of the table.
type row struct{ key, title, unit string }

var (
	rowCluster = row{"cluster", "a new cluster, until its first container runs", "s"}
	rowOne     = row{"one", "one container", "s"}
	rowFifty   = row{"fifty", "50 containers", "s"}
	rowUpdate  = row{"update", "a rolling update of 10 containers", "s"}
	rowCrash   = row{"crash", "a crashed container, until it runs again", "s"}
	rowPSS     = row{"pss", "idle memory: the daemons' PSS + the engine's growth", "MiB"}
	rowRSS     = row{"rss", "  with their RSS instead", "MiB"}
	rowGrowth  = row{"growth", "  the engine's growth alone", "MiB"}

	rows = []row{rowCluster, rowOne, rowFifty, rowUpdate, rowCrash, rowPSS, rowRSS, rowGrowth}
)

// peer is a column of the table.
type peer struct {
	name    string
	prepare func(*machine, bare) // optional, and not timed
	start   func(*machine, bare) orchestrator
	skips   []row
}

var peers = []peer{
	{name: "ciao", start: startCiao},
	// With an overlay network Swarm sleeps 2 s before each stop. BenchmarkUpdate measures that.
	{name: "swarm-overlay", start: startSwarmOverlay, skips: []row{rowUpdate}},
	{name: "swarm-bridge", start: startSwarm},
	{name: "nomad", prepare: prepareNomad, start: startNomad},
	{name: "engine", start: startEngineAlone, skips: []row{rowCluster, rowUpdate, rowPSS}},
}

// The benchmark runs itself in test machines. These variables name the peer to measure there.
const timeVariable, memoryVariable = "BENCH_TIME_OF", "BENCH_MEMORY_OF"

// It answers with these lines.
const figureLine, readyLine = "figure %s %f\n", "ready\n"

// BenchmarkPeers runs the same work on ciao, Docker Swarm, Nomad and the bare engine.
// PEERS=ciao,nomad selects columns.
//
// In each round the peers are timed one after the other, each in a new test machine with a new
// engine, where one cluster serves all rows. Meanwhile a second cluster of each idles in another
// test machine, and its memory is read at the end of the round.
func BenchmarkPeers(b *testing.B) {
	m := thisMachine(b)
	for _, p := range peers {
		switch p.name {
		case os.Getenv(timeVariable):
			p.measureTimes(b, m)
			return
		case os.Getenv(memoryVariable):
			p.measureMemory(b, m)
			return
		}
	}
	chosen := choosePeers(m)
	var took medians
	for b.Loop() {
		var idle []*measurement
		for _, p := range chosen {
			if !slices.Contains(p.skips, rowPSS) {
				idle = append(idle, startMeasurement(b, m, memoryVariable, p.name))
			}
		}
		for _, r := range idle {
			r.awaitReady()
		}
		for _, p := range chosen {
			startMeasurement(b, m, timeVariable, p.name).finish(&took)
		}
		for _, r := range idle {
			r.finish(&took)
		}
	}
	printPeers(chosen, &took)
	b.ReportMetric(0, "ns/op")
}

func choosePeers(m *machine) []peer {
	chosen := slices.Clone(peers)
	if list := os.Getenv("PEERS"); list != "" {
		names := strings.Split(list, ",")
		for _, name := range names {
			if !slices.Contains(namesOf(peers), name) {
				m.Fatalf("PEERS: there is no peer %q; choose from %s", name, strings.Join(namesOf(peers), ","))
			}
		}
		chosen = slices.DeleteFunc(chosen, func(p peer) bool { return !slices.Contains(names, p.name) })
	}
	if _, err := findNomad(m); err != nil && slices.Contains(namesOf(chosen), "nomad") {
		fmt.Println("Nomad is left out: put nomad or micromamba in PATH, and run `make bench` again.")
		chosen = slices.DeleteFunc(chosen, func(p peer) bool { return p.name == "nomad" })
	}
	return chosen
}

func namesOf(peers []peer) (names []string) {
	for _, p := range peers {
		names = append(names, p.name)
	}
	return names
}

// measurement is this benchmark in a test machine.
type measurement struct {
	*testing.B
	peer    string
	command *exec.Cmd
	input   io.Closer
	output  *bufio.Reader
	begun   time.Time
}

func startMeasurement(b *testing.B, m *machine, variable, peer string) *measurement {
	command := exec.CommandContext(b.Context(), m.program("testmachine"), os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkPeers$", "-test.benchtime=1x")
	command.Env = append(os.Environ(), variable+"="+peer)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) } // so that it removes the machine
	input, err := command.StdinPipe()
	require.NoError(b, err)
	output, err := command.StdoutPipe()
	require.NoError(b, err)
	command.Stderr = os.Stderr
	require.NoError(b, command.Start())
	return &measurement{b, peer, command, input, bufio.NewReader(output), time.Now()}
}

func (r *measurement) awaitReady() {
	var output strings.Builder
	for {
		line, err := r.output.ReadString('\n')
		if line == readyLine {
			return
		}
		if output.WriteString(line); err != nil {
			r.Fatalf("%s: %v\n%s", r.peer, r.command.Wait(), &output)
		}
	}
}

// finish waits for the figures, and prints them.
func (r *measurement) finish(took *medians) {
	r.input.Close()
	output, err := io.ReadAll(r.output)
	if err := errors.Join(err, r.command.Wait()); err != nil {
		r.Fatalf("%s: %v\n%s", r.peer, err, output)
	}
	fmt.Printf("%-14s", r.peer)
	for line := range strings.Lines(string(output)) {
		key, figure := "", 0.0
		if _, err := fmt.Sscanf(line, figureLine, &key, &figure); err == nil {
			took.add(r.peer+"-"+key, figure)
			fmt.Printf(" %s=%.3g", key, figure)
		}
	}
	fmt.Printf(" (after %.0f s)\n", time.Since(r.begun).Seconds())
}

// printPeers prints the medians, with ciao's figure divided by each peer's.
func printPeers(columns []peer, took *medians) {
	names := namesOf(columns)
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\nmedian (ciao ÷ peer)\t%s\n", strings.Join(names, "\t"))
	for _, r := range rows {
		fmt.Fprint(table, r.title)
		for _, name := range names {
			key, ours := name+"-"+r.key, "ciao-"+r.key
			if took.values[key] == nil {
				fmt.Fprint(table, "\t-")
				continue
			}
			fmt.Fprintf(table, "\t%.3g %s", took.of(key), r.unit)
			if key != ours && took.values[ours] != nil && r != rowGrowth {
				fmt.Fprintf(table, " (%.2f ×)", took.of(ours)/took.of(key))
			}
		}
		fmt.Fprintln(table)
	}
	table.Flush()
}
