package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// gateWorkload is ccloudvm's workload for --vms.
const gateWorkload = "ciao-gate"

const (
	// maxAutoVMs bounds --vms auto, and the CPUs of a VM with KVM.
	maxAutoVMs = 4
	// diskPerVMMiB covers what a VM writes during all tests.
	diskPerVMMiB = 4 << 10
	// setUpDiskMiB covers the images and the cached set-up, which the first run creates.
	setUpDiskMiB = 4 << 10
)

// vmFlags are the flags of a run in throw-away VMs.
type vmFlags struct {
	count  string // a number or "auto"; empty means no VMs
	keep   bool
	logs   string
	worker bool // this process is in such a VM
	ceph   bool // its cluster needs Ceph
}

// host is the part of `ccloudvm workloads explain` that says what this machine can run.
type host struct {
	Accelerator   string `json:"accelerator"`
	NeedsMiB      int    `json:"needs_memory_mib"`
	FreeMemoryMiB int    `json:"free_memory_mib"`
	FreeDiskMiB   int    `json:"free_disk_mib"`
}

func (h host) emulates() bool { return h.Accelerator != "kvm" }

// examineHost asks ccloudvm about this machine.
func (c *command) examineHost(ctx context.Context) (host, error) {
	if c.ccloudvm == "" {
		return host{}, terminal.Usage("--vms needs ccloudvm, which is neither next to this program nor on PATH")
	}
	explain := exec.CommandContext(ctx, c.ccloudvm, "workloads", "explain", gateWorkload, "-o", "json")
	explain.Stderr = c.streams.Err
	said, err := explain.Output()
	var plan struct{ Host host }
	if err == nil {
		err = json.Unmarshal(said, &plan)
	}
	if err != nil {
		return host{}, fmt.Errorf("ccloudvm cannot plan a VM of the workload %s: %w", gateWorkload, err)
	}
	return plan.Host, nil
}

// fit returns the number of VMs, and the CPUs of each. An emulated VM that runs VMs itself uses one
// core whatever its size, so each core gets a VM.
func (h host) fit(asked string, cores, tests int) (vms, cpus int, err error) {
	byMemory, byDisk := h.FreeMemoryMiB/max(h.NeedsMiB, 1), (h.FreeDiskMiB-setUpDiskMiB)/diskPerVMMiB
	vms, _ = strconv.Atoi(asked)
	if vms == 0 && h.emulates() {
		vms = min(cores, maxAutoVMs, byMemory, byDisk)
	}
	vms = max(min(vms, tests), 1)
	fewer := ""
	if vms > 1 {
		fewer = ", or pass a smaller --vms"
	}
	switch {
	case vms > byMemory:
		return 0, 0, fmt.Errorf("the gate needs %d MiB of memory, and this machine has %d MiB free: stop other programs or VMs%s", vms*h.NeedsMiB, h.FreeMemoryMiB, fewer)
	case vms > byDisk:
		return 0, 0, fmt.Errorf("the gate needs %d MiB of disk space, and ccloudvm's directory has %d MiB free: free some, for example with `ccloudvm image prune`%s",
			setUpDiskMiB+vms*diskPerVMMiB, h.FreeDiskMiB, fewer)
	case h.emulates():
		return vms, 1, nil
	}
	return vms, max(min(cores/vms, maxAutoVMs), 1), nil
}

// openVMs starts the VMs, and waits until all their clusters run.
func (g *gate) openVMs(ctx context.Context, h host, chosen []entry) ([]target, error) {
	count, cpus, err := h.fit(g.vms.count, runtime.NumCPU(), len(chosen))
	if err != nil {
		return nil, err
	}
	flags, worker, err := g.vmArguments(ctx, cpus, chosen)
	if err == nil {
		err = g.makeLogs()
	}
	if err != nil {
		return nil, err
	}
	g.note("vms", fmt.Sprintf("%d (%s)", count, h.Accelerator))
	names := make([]string, count)
	for i := range names {
		names[i] = fmt.Sprintf("vm%d", i+1)
	}
	stderr := terminal.Labelled(g.streams.Err, names)
	var started []*vm
	var starting errgroup.Group
	all, stopAll := context.WithCancel(ctx)
	g.stopVMs = stopAll
	for i, name := range names {
		logs := filepath.Join(g.logs, name)
		words := slices.Concat([]string{g.ccloudvm, "run", "--rm", "-i", "--console", logs + consoleSuffix}, flags, []string{gateWorkload, "--"}, worker)
		var journal io.WriteCloser
		var v *vm
		if journal, err = os.Create(logs + journalSuffix); err == nil {
			v, err = startVM(all, name, words, stderr[i], journal)
		}
		if err != nil {
			stopAll()
			break
		}
		started = append(started, v)
		starting.Go(func() error {
			err := v.await()
			if err != nil && all.Err() == nil {
				stopAll()
				return err
			}
			return nil
		})
	}
	var targets []target
	err = cmp.Or(err, starting.Wait(), ctx.Err())
	for _, v := range started {
		if targets = append(targets, v); err != nil {
			<-v.ended
		}
	}
	if err != nil {
		return nil, err
	}
	for _, version := range started[0].versions {
		g.note(version.Name, version.Value)
	}
	return targets, nil
}

// vmArguments returns ccloudvm's flags for a VM, and the command of its worker. It builds the
// images of the suite programs if they are needed, because that is faster here than in a guest.
func (g *gate) vmArguments(ctx context.Context, cpus int, chosen []entry) (flags, worker []string, err error) {
	flags = []string{"--cpus", strconv.Itoa(cpus)}
	if g.vms.keep {
		flags = append(flags, "--keep")
	}
	if slices.ContainsFunc(chosen, func(e entry) bool { return e.suite == programs.Suite }) {
		files, err := programs.Build(ctx, g.building)
		if err != nil {
			return nil, nil, fmt.Errorf("%w; to leave out the tests that need these images, pass --skip %s/", err, programs.Suite)
		}
		built := filepath.Dir(files)
		flags = append(flags, "--mount", built+":"+filepath.Join(image.Provided, "built", filepath.Base(built))+",ro")
	}
	worker = slices.Concat([]string{"sudo", "bat", "--worker"}, g.testFlags())
	if slices.ContainsFunc(chosen, func(e entry) bool { return e.test.Storage == cluster.StorageCeph }) {
		worker = append(worker, "--worker-ceph")
	}
	return flags, worker, nil
}

// testFlags returns the flags of this command that change how a test runs.
func (c *command) testFlags() (words []string) {
	add := func(given bool, flag string, value any) {
		if given {
			words = append(words, flag, fmt.Sprint(value))
		}
	}
	add(c.limit != bat.DefaultTimeout, "--timeout", c.limit)
	add(c.scale > 0, "--time-scale", c.scale)
	add(c.config.Image != "", "--image", c.config.Image)
	add(c.config.Outside != "", "--outside", c.config.Outside)
	add(c.config.Backups != "", "--backups", c.config.Backups)
	return words
}

// The files of each VM in the directory of --logs.
const (
	consoleSuffix = ".console.log"
	journalSuffix = ".journal.log"
)

// makeLogs creates the directory for the VMs' logs, and removes those of an earlier run.
func (g *gate) makeLogs() (err error) {
	if g.vms.logs == "" {
		g.logs, err = os.MkdirTemp("", "bat-logs-")
		return err
	}
	if err := writable(filepath.Join(g.vms.logs, "vm1"+journalSuffix)); err != nil {
		return terminal.Usage("--logs: %w", err)
	}
	g.logs = g.vms.logs
	for n := 1; ; n++ {
		logs := filepath.Join(g.logs, fmt.Sprintf("vm%d", n))
		if _ = os.Remove(logs + consoleSuffix); os.Remove(logs+journalSuffix) != nil {
			return nil
		}
	}
}

// concludeVMs adds the place of the logs, and the command that repeats the failed tests, to the
// error of a run in VMs. It removes temporary logs that nobody needs.
func (g *gate) concludeVMs(err error) error {
	if g.logs == "" {
		return err
	}
	g.stopVMs()
	if err == nil || exitCode(err) == exitInterrupted {
		if g.vms.logs == "" {
			return errors.Join(err, os.RemoveAll(g.logs))
		}
		return err
	}
	err = fmt.Errorf("%w\nThe console and the daemons' logs of each VM are in %s", err, terminal.Quote(g.logs))
	var failed []string
	for _, o := range g.result.outcomes {
		if o.Status == bat.Failed && !g.leftOut(o.Name()) {
			failed = append(failed, regexp.QuoteMeta(o.Name()))
		}
	}
	if len(failed) == 0 {
		return err
	}
	words := slices.Concat([]string{os.Args[0], "--vms", "1", "--keep"}, g.testFlags(), []string{"--run", "^(" + strings.Join(failed, "|") + ")$"})
	if g.vms.logs != "" {
		words = append(words, "--logs", filepath.Join(g.vms.logs, "repeat")) // this run's logs may explain a rare failure
	}
	if n := count(g.result.outcomes, bat.NotRun); n > 0 {
		err = fmt.Errorf("%w\n%d of %d tests were not run, so repeat the whole run once the failed ones pass", err, n, len(g.planned))
	}
	for i, word := range words {
		words[i] = terminal.Quote(word)
	}
	return fmt.Errorf("%w\nTo repeat the failed tests in a VM that is kept if they fail again:\n  %s", err, strings.Join(words, " "))
}
