package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// defaultParallel suits a small machine: tests spend most of their time waiting for the cluster.
const defaultParallel = 4

// emulatedParallel is the default in an emulated VM, whose one CPU is busy with fewer tests.
const emulatedParallel = 2

// exitInterrupted is the shell's exit code for Ctrl-C.
const exitInterrupted = 130

// packagedName is the program's name in the .deb and the .rpm, because other packages own
// /usr/bin/bat.
const packagedName = "ciao-bat"

const usage = "Run the basic acceptance tests against a live cluster"

const examples = `  bat --suite smoke                    # without flags, all tests that are safe on this cluster
  bat --vms auto --junit results.xml   # gate a release in throw-away VMs, without root`

const description = `As an operator, bat tests the cluster that ciao would use, or else this machine's.
Exit codes: 0 passed; 1 failed, or nothing ran; 2 usage error or no cluster; 130 interrupted.`

// Main runs the command line and returns the exit code.
func Main(ctx context.Context, version string, suites []bat.Suite, args []string, streams terminal.Streams) int {
	c := &command{version: version, suites: suites, streams: streams}
	c.connect, c.startCluster, c.journal, c.ccloudvm = c.findCluster, c.setUpSinglevm, followJournal, beside("ccloudvm")
	return c.main(ctx, args)
}

func (c *command) main(ctx context.Context, args []string) int {
	name := "bat"
	if filepath.Base(os.Args[0]) == packagedName {
		name = packagedName
	}
	app := &cli.App{
		Name:        name,
		Usage:       usage,
		Version:     c.version,
		UsageText:   strings.ReplaceAll(examples, "  bat ", "  "+name+" "),
		Description: description,
		Flags:       c.flags(),
		Action:      c.run,
	}
	return terminal.Run(ctx, app, args, c.streams, exitCode, terminal.Hints{Values: map[string]cli.BashCompleteFunc{
		"output": terminal.Words(formats()...), "suite": terminal.Words(suiteNames(c.suites)...),
	}})
}

func exitCode(err error) int {
	switch {
	case errors.Is(err, errInterrupted) || errors.Is(err, context.Canceled):
		return exitInterrupted
	case errors.Is(err, errFailed):
		return 1
	}
	return terminal.ExitUsage
}

type command struct {
	version string
	suites  []bat.Suite
	streams terminal.Streams
	// connect tells note the controller's address before it calls it. In the runner's own tests it
	// returns nil.
	connect func(ctx context.Context, note func(name, value string)) (*bat.Cluster, error)
	// startCluster and journal are how a worker uses its guest.
	startCluster func(context.Context) error
	journal      func(ctx context.Context, each func(line string))
	ccloudvm     string // the path of that program, or ""

	vms         vmFlags
	limit       time.Duration // of a test that does not ask for more
	choice      choice
	only        cli.StringSlice // suites
	options     options
	config      bat.Config
	policyFile  string
	gated       bool // --policy was given; an empty value must not turn the gate off
	list        bool
	sweep       bool
	build       bool
	verbose     bool
	format      string
	files       map[string]*string // by format
	context     string
	directory   string
	local       bool // --singlevm was given
	scale       float64
	parallelSet bool // --parallel was given
}

func (c *command) flags() []cli.Flag {
	flags := []cli.Flag{
		terminal.Repeated(&cli.StringFlag{Name: "run", Usage: "run tests whose SUITE/NAME matches this regular `EXPRESSION`; repeatable"}, &c.choice.run),
		&cli.StringSliceFlag{Name: "suite", Destination: &c.only, Usage: "run only these comma-separated `SUITES`"},
		terminal.Repeated(&cli.StringFlag{Name: "skip", Usage: "skip tests whose SUITE/NAME matches this `EXPRESSION`; repeatable"}, &c.choice.skip),
		&cli.BoolFlag{Name: "quick", Destination: &c.choice.quick, Usage: "run a few tests of each suite; the default of --vms without KVM"},
		&cli.StringFlag{Name: "shard", Destination: &c.choice.shard, Usage: "run part `I/N` of the suites, on a cluster of its own"},
		&cli.StringFlag{Name: "policy", Destination: &c.policyFile, Usage: "fail on every skip that this `FILE` does not allow"},
		&cli.BoolFlag{Name: "disruptive", Destination: &c.config.Disruptive, Usage: "run disruptive tests on any cluster; its users can lose data"},
		&cli.BoolFlag{Name: "list", Destination: &c.list, Usage: "show the plan of the selected tests without running them"},
		&cli.StringFlag{Name: "output", Aliases: []string{"o"}, Value: "text", Destination: &c.format, Usage: "output `FORMAT`: " + strings.Join(formats(), ", ")},
	}
	c.files = make(map[string]*string)
	for _, format := range formats()[1:] {
		c.files[format] = new(string)
		flags = append(flags, &cli.StringFlag{Name: format, Destination: c.files[format], Usage: "also write a report in " + reports[format].name + " to this `FILE`"})
	}
	return append(flags,
		&cli.DurationFlag{Name: "timeout", Value: bat.DefaultTimeout, Destination: &c.limit, Usage: "`TIME` limit of each test; a few tests have a longer one"},
		&cli.IntFlag{Name: "parallel", Value: defaultParallel, Destination: &c.options.parallel, Usage: "`NUMBER` of tests at a time; emulation halves the default"},
		&cli.Float64Flag{Name: "time-scale", Destination: &c.scale, Usage: "multiply time limits by this `NUMBER` (default the cluster's own, or 1)"},
		&cli.BoolFlag{Name: "verbose", Destination: &c.verbose, Usage: "also show the logs of tests that passed"},
		&cli.BoolFlag{Name: "fail-fast", Destination: &c.options.failFast, Usage: "stop at the first failure"},
		&cli.StringFlag{Name: "image", Destination: &c.config.Image, Usage: "container `IMAGE` with busybox's commands (default bat's own)"},
		&cli.StringFlag{Name: "outside", Destination: &c.config.Outside, Usage: "TCP `HOST:PORT` outside the cluster that instances must reach"},
		&cli.StringFlag{Name: "backups", Destination: &c.config.Backups, Usage: "`DIRECTORY` for the tests' backups, which all nodes and this machine mount"},
		&cli.StringFlag{Name: "context", Destination: &c.context, Action: terminal.NotEmpty("context"), Usage: "test the cluster of the context with this `NAME`"},
		&cli.StringFlag{Name: "singlevm", Value: bat.SinglevmDirectory, Destination: &c.directory, Usage: "`DIRECTORY` of the singlevm cluster"},
		&cli.StringFlag{Name: "vms", Destination: &c.vms.count, Action: terminal.NotEmpty("vms"), Usage: "test new clusters in this `NUMBER` of throw-away VMs, or auto"},
		&cli.BoolFlag{Name: "keep", Destination: &c.vms.keep, Usage: "with --vms, keep each VM in which a test has failed"},
		&cli.StringFlag{Name: "logs", Destination: &c.vms.logs, Usage: "with --vms, save their consoles and logs in this `DIRECTORY`"},
		&cli.BoolFlag{Name: "worker", Destination: &c.vms.worker, Hidden: true},
		&cli.BoolFlag{Name: "worker-ceph", Destination: &c.vms.ceph, Hidden: true},
		&cli.BoolFlag{Name: "sweep", Destination: &c.sweep, Usage: "delete what killed runs left behind, and exit"},
		&cli.BoolFlag{Name: "build-images", Destination: &c.build, Usage: "build the images of the suite programs from Debian packages, and exit"},
	)
}

func (c *command) run(run *cli.Context) error {
	ctx := run.Context
	if c.build {
		return c.buildImages(ctx)
	}
	c.choice.suites, c.gated, c.local = c.only.Value(), run.IsSet("policy"), run.IsSet("singlevm")
	c.parallelSet = run.IsSet("parallel")
	if !slices.Contains(formats(), c.format) {
		return terminal.Usage("%q is not an output format; use %s", c.format, strings.Join(formats(), ", "))
	}
	if c.options.parallel < 1 {
		return terminal.Usage("--parallel must be at least 1")
	}
	if c.limit <= 0 {
		return terminal.Usage("--timeout must be positive, such as 2m")
	}
	if err := c.checkVMFlags(run); err != nil {
		return err
	}
	switch {
	case c.vms.worker:
		return c.work(ctx)
	case c.list:
		return c.showPlan()
	case c.sweep:
		return c.sweepAll(ctx)
	}
	if err := c.separateReports(); err != nil {
		return err
	}
	for format, file := range c.files {
		if err := writable(*file); err != nil {
			return terminal.Usage("--%s: %w", format, err)
		}
	}
	return c.judge(ctx)
}

// checkVMFlags refuses the flags that need --vms, or contradict it.
func (c *command) checkVMFlags(run *cli.Context) error {
	if c.vms.count == "" {
		if run.IsSet("keep") || run.IsSet("logs") {
			return terminal.Usage("--keep and --logs are for throw-away VMs; add --vms auto, or leave them out")
		}
		return nil
	}
	if n, _ := strconv.Atoi(c.vms.count); n < 1 && c.vms.count != "auto" {
		return terminal.Usage("--vms %s: expected auto, or a number from 1", terminal.Quote(c.vms.count))
	}
	for _, flag := range []string{"context", "singlevm", "sweep"} {
		if run.IsSet(flag) {
			return terminal.Usage("--%s is for an existing cluster, and --vms starts new ones; leave out one of them", flag)
		}
	}
	return nil
}

// separateReports refuses a report that would overwrite the policy or another report.
func (c *command) separateReports() error {
	taken := map[string]string{"policy": c.policyFile} // by flag
	for _, format := range formats()[1:] {
		file := c.files[format]
		if *file == "-" { // standard output, like -o
			if c.format != "text" && c.format != format {
				return terminal.Usage("the %s and %s reports both go to standard output; write one to a file", c.format, format)
			}
			c.format, *file = format, ""
		}
		for flag, other := range taken {
			if sameFile(*file, other) {
				return terminal.Usage("--%s and --%s name the same file, %s; give each its own", flag, format, *file)
			}
		}
		taken[format] = *file
	}
	return nil
}

// showPlan also checks the policy file, which needs no cluster.
func (c *command) showPlan() error {
	chosen, err := c.choice.from(c.suites)
	if err == nil && c.gated {
		_, err = loadPolicy(c.policyFile, c.suites)
	}
	if err == nil {
		writePlan(c.streams.Out, c.suites, chosen)
	}
	return err
}

// buildImages prints the directory of the images.
func (c *command) buildImages(ctx context.Context) error {
	dir, err := programs.Build(ctx, c.building)
	if err == nil {
		fmt.Fprintln(c.streams.Out, dir)
	}
	return err
}

func (c *command) building(p image.Progress) {
	fmt.Fprintf(c.streams.Err, "building an image, %4.0f s: %s\n", p.Elapsed.Seconds(), p.Text)
}

func (c *command) findCluster(ctx context.Context, note func(name, value string)) (*bat.Cluster, error) {
	var empty string
	access, err := bat.FindAccess(client.Selection{Context: c.context, Warn: func(problem string) { empty = problem }}, c.directory)
	if c.local && c.context == "" && (access.Context != "" || errors.Is(err, cluster.ErrPermission)) {
		access, err = bat.SinglevmAccess(c.directory) // the flag outranks the current context
	}
	if err != nil {
		return nil, err
	}
	if empty != "" {
		fmt.Fprintf(c.streams.Err, "warning: %s, so another login is used; give it a value, or unset it\n", empty)
	}
	if access.Context != "" {
		fmt.Fprintf(c.streams.Err, "Testing %s, the cluster of context %q.\n", access.Controller, access.Context)
	} else if c.local && access.Directory == "" {
		fmt.Fprintf(c.streams.Err, "warning: testing %s, because the CIAO_ variables override --singlevm\n", access.Controller)
	}
	note("controller", access.Controller)
	if c.scale > 0 {
		access.TimeScale = c.scale
	}
	c.config.Access, c.config.Ciao, c.config.Singlevm = access, beside("ciao"), beside("singlevm")
	judged, err := bat.Connect(ctx, c.config)
	if err != nil {
		return nil, err
	}
	if c.scale <= 0 {
		judged.TimeScale = max(judged.TimeScale, judged.NodeTimeScale())
	}
	return judged, nil
}

// beside finds a program next to this one or on PATH, or returns "".
func beside(name string) string {
	if self, err := os.Executable(); err == nil {
		if path := filepath.Join(filepath.Dir(self), name); isProgram(path) {
			return path
		}
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return ""
	}
	return path
}

func isProgram(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

func (c *command) sweepAll(ctx context.Context) error {
	tested, err := c.connect(ctx, func(string, string) {})
	if err != nil {
		return err
	}
	defer tested.Close()
	ctx, cancel := context.WithTimeout(ctx, tested.Scale(sweepTime))
	defer cancel()
	// First, because instances on a disconnected node cannot be deleted until it is back.
	for _, line := range tested.DisruptedNodes(ctx) {
		fmt.Fprintln(c.streams.Err, "warning:", line)
	}
	n, err := tested.Sweep(ctx, bat.Prefix)
	fmt.Fprintf(c.streams.Err, "%d tenants removed\n", n)
	return err
}
