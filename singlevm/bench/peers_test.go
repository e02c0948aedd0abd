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
	rowCompose = row{"compose", "50 containers of a Compose service", "s"}
	rowUpdate  = row{"update", "a rolling update of 10 containers", "s"}
	rowCrash   = row{"crash", "a crashed container, until it runs again", "s"}
	rowPSS     = row{"pss", "idle memory: the daemons' PSS + the engine's growth", "MiB"}
	rowGrowth  = row{"growth", "  the engine's growth alone", "MiB"}

	rows = []row{rowCluster, rowOne, rowFifty, rowCompose, rowUpdate, rowCrash, rowPSS}
)

func (r row) String() string { return r.key }

// peer is a column of the table.
type peer struct {
	name    string
	prepare func(*machine, bare) // optional, and not timed
	start   func(*machine, bare) orchestrator
	compose func(*machine, bare) orchestrator // for rowCompose; without it, rowFifty stands in
	skips   []row
}

func (p peer) String() string { return p.name }

// measures returns the rows to measure for this peer, given the rows wanted in the table.
func (p peer) measures(wanted []row) (has []row) {
	for _, r := range wanted {
		if r == rowCompose && p.compose == nil {
			r = rowFifty
		}
		if !slices.Contains(p.skips, r) && !slices.Contains(has, r) {
			has = append(has, r)
		}
	}
	return has
}

var peers = []peer{
	{name: "ciao", prepare: prepareInit, start: startCiao, compose: startCompose},
	// With an overlay network Swarm sleeps 2 s before each stop. BenchmarkUpdate measures that.
	{name: "swarm-overlay", start: startSwarmOverlay, skips: []row{rowUpdate}},
	{name: "swarm-bridge", start: startSwarm},
	{name: "nomad", prepare: prepareNomad, start: startNomad},
	{name: "engine", start: startEngineAlone, skips: []row{rowCluster, rowUpdate, rowPSS}},
}

// The benchmark runs itself in test machines. This variable names the peer to measure there, and
// ROWS what to measure.
const peerVariable = "BENCH_PEER"

// It answers with these lines.
const engineLine, figureLine, readyLine = "engine %s %s\n", "figure %s %f\n", "ready\n"

// BenchmarkPeers runs the same work on ciao, Docker Swarm, Nomad and the bare engine.
// PEERS=ciao,nomad selects columns, and ROWS=fifty,compose rows.
//
// In each round the peers are timed one after the other, each in a new test machine with a new
// engine, where one cluster serves all rows. The Compose service has a machine of its own, so that
// the other 50 containers do not slow it. Meanwhile a second cluster of each peer idles in another
// test machine, and its memory is read at the end of the round.
func BenchmarkPeers(b *testing.B) {
	m := thisMachine(b)
	wanted := choose(b, "ROWS", rows)
	if os.Getenv(peerVariable) != "" {
		if p := choose(b, peerVariable, peers)[0]; slices.Contains(wanted, rowPSS) {
			p.measureMemory(b, m)
		} else {
			p.measureTimes(b, m, wanted)
		}
		return
	}
	chosen := choosePeers(m)
	var took medians
	for b.Loop() {
		var idle []*measurement
		for _, p := range chosen {
			if slices.Contains(p.measures(wanted), rowPSS) {
				idle = append(idle, startMeasurement(b, m, p, rowPSS))
			}
		}
		for _, r := range idle {
			r.awaitReady()
		}
		for _, p := range chosen {
			has := p.measures(wanted)
			if together := slices.DeleteFunc(slices.Clone(has), func(r row) bool { return r == rowPSS || r == rowCompose }); len(together) > 0 {
				startMeasurement(b, m, p, together...).finish(&took)
			}
			if slices.Contains(has, rowCompose) {
				startMeasurement(b, m, p, rowCompose).finish(&took)
			}
		}
		for _, r := range idle {
			r.finish(&took)
		}
	}
	printPeers(chosen, wanted, &took)
	b.ReportMetric(0, "ns/op")
}

// choose returns the items that an environment variable lists; all if it is empty.
func choose[T fmt.Stringer](t testing.TB, variable string, all []T) []T {
	list := os.Getenv(variable)
	if list == "" {
		return slices.Clone(all)
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(namesOf(all), name) {
			t.Fatalf("%s: there is no %q; choose from %s", variable, name, strings.Join(namesOf(all), ","))
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !slices.Contains(names, item.String()) })
}

func choosePeers(m *machine) []peer {
	chosen := choose(m, "PEERS", peers)
	if _, err := findNomad(m); err != nil && slices.Contains(namesOf(chosen), "nomad") {
		fmt.Println("Nomad is left out: put nomad or micromamba in PATH, and run `make bench` again.")
		chosen = slices.DeleteFunc(chosen, func(p peer) bool { return p.name == "nomad" })
	}
	return chosen
}

func namesOf[T fmt.Stringer](items []T) (names []string) {
	for _, item := range items {
		names = append(names, item.String())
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

func startMeasurement(b *testing.B, m *machine, p peer, rows ...row) *measurement {
	command := exec.CommandContext(b.Context(), m.program("testmachine"), os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkPeers$", "-test.benchtime=1x")
	command.Env = append(os.Environ(), peerVariable+"="+p.name, "ROWS="+strings.Join(namesOf(rows), ","))
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) } // so that it removes the machine
	input, err := command.StdinPipe()
	require.NoError(b, err)
	output, err := command.StdoutPipe()
	require.NoError(b, err)
	command.Stderr = os.Stderr
	require.NoError(b, command.Start())
	return &measurement{b, p.name, command, input, bufio.NewReader(output), time.Now()}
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
		key, figure, version, storage := "", 0.0, "", ""
		if _, err := fmt.Sscanf(line, engineLine, &version, &storage); err == nil {
			fmt.Printf(" Docker %s, %s:", version, storage)
		}
		if _, err := fmt.Sscanf(line, figureLine, &key, &figure); err == nil {
			took.add(r.peer+"-"+key, figure)
			fmt.Printf(" %s=%.3g", key, figure)
		}
	}
	fmt.Printf(" (after %.0f s)\n", time.Since(r.begun).Seconds())
}

// printPeers prints the medians, with ciao's figure divided by each peer's.
func printPeers(columns []peer, rows []row, took *medians) {
	names := namesOf(columns)
	if slices.Contains(rows, rowPSS) {
		rows = append(slices.Clone(rows), rowGrowth)
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\nmedian (ciao ÷ peer)\t%s\n", strings.Join(names, "\t"))
	for _, r := range rows {
		fmt.Fprint(table, r.title)
		for _, name := range names {
			key, ours := name+"-"+r.key, "ciao-"+r.key
			if r == rowCompose && key != ours {
				key = name + "-" + rowFifty.key
			}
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
