package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// sweepTime bounds the last look for what the tests left behind.
const sweepTime = 2 * time.Minute

// defaultParallel is how many tests run at a time: most of them wait for the cluster most of the
// time, and a small machine carries so many.
const defaultParallel = 4

// errFailed is a run in which not everything passed; it was reported already.
var errFailed = errors.New("not everything passed")

// errInterrupted is a run that was interrupted.
var errInterrupted = errors.New("interrupted")

// exitInterrupted is the exit code of a command that Ctrl-C ended, as shells have it.
const exitInterrupted = 130

// Main runs the command line and returns the exit code.
func Main(ctx context.Context, version string, suites []bat.Suite, args []string, streams terminal.Streams) int {
	c := &command{suites: suites, streams: streams}
	app := &cli.App{
		Name: "bat", Usage: "Judge a live cluster by the basic acceptance tests", Version: version,
		UsageText: `  bat                                  # everything
  bat --suite smoke                    # a short look
  bat --run 'network/.*IP'             # some
  bat --list                           # the test plan
  bat --junit results.xml              # for a CI server, too`,
		Description: `ciao's environment variables name the cluster and the callers. Without them bat judges the cluster
that singlevm made on this machine. It works in tenants of its own, named bat-…, and deletes them.

Exit codes: 0 all passed; 1 a test failed; 2 wrong use, or no cluster to judge; 130 interrupted.`,
		Flags:  c.flags(),
		Action: func(run *cli.Context) error { return c.run(run.Context) },
	}
	return terminal.Run(ctx, app, args, streams, exitCode, terminal.Hints{Values: map[string]cli.BashCompleteFunc{
		"output": terminal.Words(formats()...), "suite": terminal.Words(suiteNames(suites)...),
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
	suites  []bat.Suite
	streams terminal.Streams

	choice    choice
	only      cli.StringSlice // suites
	options   options
	list      bool
	sweep     bool
	build     bool
	verbose   bool
	format    string
	files     map[string]*string // by form of the result
	directory string
	scale     float64
	image     string
	outside   string
}

func (c *command) flags() []cli.Flag {
	flags := []cli.Flag{
		&cli.StringFlag{Name: "run", Destination: &c.choice.pattern, Usage: "only tests whose SUITE/NAME matches this regular `EXPRESSION`"},
		&cli.StringSliceFlag{Name: "suite", Destination: &c.only, Usage: "only these `SUITES`, with commas between them"},
		&cli.BoolFlag{Name: "list", Destination: &c.list, Usage: "show the test plan of the chosen tests, and run none"},
		&cli.StringFlag{Name: "output", Aliases: []string{"o"}, Value: "text", Destination: &c.format, Usage: "`FORM` of the result: " + strings.Join(formats(), ", ")},
	}
	c.files = make(map[string]*string)
	for _, form := range formats()[1:] {
		c.files[form] = new(string)
		flags = append(flags, &cli.StringFlag{Name: form, Destination: c.files[form], Usage: "write the result as " + reports[form].name + " to this `FILE`, too"})
	}
	return append(flags,
		&cli.DurationFlag{Name: "timeout", Value: bat.DefaultTimeout, Destination: &c.options.limit, Usage: "longest `TIME` that a test may take; a few may take more"},
		&cli.IntFlag{Name: "parallel", Value: defaultParallel, Destination: &c.options.parallel, Usage: "run this `NUMBER` of tests at a time; some always run alone"},
		&cli.Float64Flag{Name: "time-scale", Destination: &c.scale, Usage: "multiply time limits by this `NUMBER` (default the cluster's own, or 1)"},
		&cli.BoolFlag{Name: "verbose", Destination: &c.verbose, Usage: "show the logs of tests that passed, too"},
		&cli.BoolFlag{Name: "fail-fast", Destination: &c.options.failFast, Usage: "stop at the first failure"},
		&cli.StringFlag{Name: "image", Destination: &c.image, Usage: "`IMAGE` with the commands of busybox (default that of workload busybox)"},
		&cli.StringFlag{Name: "outside", Destination: &c.outside, Usage: "`HOST:PORT` beyond the cluster that instances must reach by TCP"},
		&cli.StringFlag{Name: "singlevm", Value: bat.SinglevmDirectory, Destination: &c.directory, Usage: "`DIRECTORY` of the cluster of singlevm"},
		&cli.BoolFlag{Name: "sweep", Destination: &c.sweep, Usage: "only remove what killed runs left: tenants and workloads named bat-…"},
		&cli.BoolFlag{Name: "build-images", Destination: &c.build, Usage: "only build the images of the suite programs, from Debian's packages"},
	)
}

func (c *command) run(ctx context.Context) error {
	if c.build {
		return c.buildImages(ctx)
	}
	c.choice.suites = c.only.Value()
	chosen, err := c.choice.from(c.suites)
	if err != nil {
		return err
	}
	if !slices.Contains(formats(), c.format) {
		return terminal.Usage("%q is not a form of output; use %s", c.format, strings.Join(formats(), ", "))
	}
	if c.options.parallel < 1 {
		return terminal.Usage("--parallel is how many tests run at a time: at least 1")
	}
	if c.list {
		writePlan(c.streams.Out, c.suites, chosen)
		return nil
	}
	for form, file := range c.files {
		if *file == "-" { // standard output, which -o is about
			c.format, *file = form, ""
		}
		if err := writable(*file); err != nil {
			return terminal.Usage("--%s: %w", form, err)
		}
	}
	cluster, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer cluster.Close()
	if c.sweep {
		return c.sweepAll(ctx, cluster)
	}
	return c.judge(ctx, cluster, chosen)
}

// buildImages prints the directory of the images.
func (c *command) buildImages(ctx context.Context) error {
	dir, err := programs.Build(ctx, func(p image.Progress) {
		fmt.Fprintf(c.streams.Err, "%4.0f s: %s\n", p.Elapsed.Seconds(), p.Text)
	})
	if err == nil {
		fmt.Fprintln(c.streams.Out, dir)
	}
	return err
}

func (c *command) connect(ctx context.Context) (*bat.Cluster, error) {
	access, err := bat.FindAccess(os.Getenv, c.directory)
	if err != nil {
		return nil, err
	}
	if c.scale > 0 {
		access.TimeScale = c.scale
	}
	c.options.scale = access.TimeScale
	return bat.Connect(ctx, bat.Config{
		Access: access, Ciao: beside("ciao"), Singlevm: beside("singlevm"), Image: c.image, Outside: c.outside,
	})
}

// beside finds a program next to this one, else on PATH; empty is none.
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

func (c *command) sweepAll(ctx context.Context, cluster *bat.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Scale(sweepTime))
	defer cancel()
	n, err := cluster.Sweep(ctx, bat.Prefix)
	fmt.Fprintf(c.streams.Err, "%d tenants removed\n", n)
	return err
}

// judge runs the tests, reports, and looks whether anything was left behind.
func (c *command) judge(ctx context.Context, cluster *bat.Cluster, chosen []entry) error {
	var report reporter = newText(c.streams.Out, c.verbose)
	if c.format != "text" {
		report = silent{}
	}
	outcomes := run(ctx, cluster, chosen, c.options, report)
	if ctx.Err() != nil {
		outcomes = withNotRun(outcomes, chosen)
	}
	leftovers := c.finalSweep(ctx, cluster)
	if err := c.write(outcomes); err != nil {
		return err
	}
	switch failed := count(outcomes, bat.Failed); {
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %d of %d tests were not run", errInterrupted, count(outcomes, bat.NotRun), len(chosen))
	case failed > 0 && len(outcomes) < len(chosen):
		return fmt.Errorf("%w: stopped at the first failure, after %d of %d tests", errFailed, len(outcomes), len(chosen))
	case failed > 0:
		return fmt.Errorf("%w: %d of %d tests failed", errFailed, failed, len(chosen))
	}
	return leftovers
}

// finalSweep removes what the tests' own cleanups could not, which is a failure of the cluster or
// of a test.
func (c *command) finalSweep(ctx context.Context, cluster *bat.Cluster) error {
	if cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cluster.Scale(sweepTime))
	defer cancel()
	switch n, err := cluster.Sweep(ctx, cluster.Run); {
	case err != nil:
		return fmt.Errorf("%w: something was left behind and cannot be removed (%w); `bat --sweep` tries again", errFailed, err)
	case n > 0:
		return fmt.Errorf("%w: %d tenants were left behind by the tests and removed now", errFailed, n)
	}
	return nil
}

// reports are the forms of a result for machines and for reading later.
var reports = map[string]struct {
	name  string
	write func(io.Writer, []bat.Outcome) error
}{
	"junit": {"JUnit XML", writeJUnit},
	"tap":   {"TAP", writeTAP},
	"html":  {"a page", writeHTML},
}

func formats() []string { return append([]string{"text"}, slices.Sorted(maps.Keys(reports))...) }

func (c *command) write(outcomes []bat.Outcome) error {
	if report, ok := reports[c.format]; !ok {
		fmt.Fprintln(c.streams.Out, summary(outcomes))
	} else if err := report.write(c.streams.Out, outcomes); err != nil {
		return err
	}
	var problems []error
	for form, file := range c.files {
		if *file != "" {
			problems = append(problems, writeFile(*file, func(w io.Writer) error { return reports[form].write(w, outcomes) }))
		}
	}
	return errors.Join(problems...)
}

// writable makes sure, before a run that takes long, that its result can be written: it makes the
// folder, and leaves a file that is there as it is.
func writable(name string) error {
	if name == "" {
		return nil
	}
	info, err := os.Stat(name)
	switch {
	case err == nil && info.IsDir():
		return fmt.Errorf("%s is a folder; name a file in it", name)
	case err == nil && !info.Mode().IsRegular(): // such as /dev/stdout
		return nil
	case err == nil:
		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return file.Close()
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return err
	}
	trial, err := os.CreateTemp(filepath.Dir(name), ".bat-*")
	if err != nil {
		return err
	}
	return errors.Join(trial.Close(), os.Remove(trial.Name()))
}

func writeFile(name string, write func(io.Writer) error) error {
	file, err := os.Create(name)
	if err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	return errors.Join(write(file), file.Close())
}
