// Package drivertest is the conformance suite of package driver. A driver's test gives [Run] a
// [Harness] for its carrier, and lists in Skips the tests that the carrier cannot pass, so that no
// other test is skipped unnoticed. Start reading at [Run].
package drivertest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

// Patience is how long the suite waits for a condition. It is long, so that a test only fails if
// the condition never comes.
const Patience = 2 * time.Minute

// Harness is one carrier and what the suite can do with it.
type Harness struct {
	Driver driver.Driver

	// Reopen makes another Driver over the same carrier, as a restarted launcher does.
	Reopen func(t *testing.T) driver.Driver

	// Instance makes an instance of generation 1 with a new id and name. It runs until it is asked
	// to stop and then ends at once. Its network and directory exist until the test ends.
	Instance func(t *testing.T) driver.Instance

	// Port makes sure that the instance's port exists, before a start.
	Port func(t *testing.T, instance driver.Instance)

	// Exit is a command that ends by itself with a code.
	Exit func(code int) []string

	// Stubborn is a command that ignores the request to stop.
	Stubborn []string

	// Deaf says whether an instance with the command Stubborn already ignores that request; nil if
	// it does from its first instruction. A shell ends like any other program until it has set its
	// trap.
	Deaf func(t *testing.T, instance driver.Instance) bool

	// ExitImage and StubbornImage replace Exit and Stubborn for carriers that run no commands. They
	// are images of instances that end with code 0, and that ignore the request to stop.
	ExitImage, StubbornImage string

	// Echo makes the instance echo its console's input; for drivers with consoles.
	Echo func(instance driver.Instance) driver.Instance

	// MissingImage is an image that does not exist, and MissingError the class of the error when it
	// is fetched; both are empty for drivers without images.
	MissingImage string
	MissingError error

	// Shell is true if commands can use a POSIX shell at /bin/sh.
	Shell bool

	// Interrupt takes the carrier's engine down while instances run, and up again.
	Interrupt func(t *testing.T)

	// Freeze makes the carrier stop answering until thaw is called.
	Freeze func(t *testing.T) (thaw func())

	// Skips names all tests that need what the carrier lacks.
	Skips []string
}

// tests are the suite's, by name.
func tests() map[string]func(*suite) {
	return map[string]func(*suite){
		"Life":               life,
		"Repeated":           repeated,
		"Unknown":            unknown,
		"SameGeneration":     sameGeneration,
		"NewGeneration":      newGeneration,
		"RunningOldOne":      runningOldOne,
		"LateCommand":        lateCommand,
		"ExitCode":           exitCode,
		"Restart":            restart,
		"Stubborn":           stubborn,
		"DeleteRunning":      deleteRunning,
		"Watch":              watch,
		"Reopen":             reopen,
		"CancelledCreate":    cancelledCreate,
		"Many":               many,
		"Privileged":         privileged,
		"MissingImage":       missingImage,
		"Interrupt":          interrupt,
		"Freeze":             freeze,
		"Statistics":         statistics,
		"Disk":               disk,
		"Volumes":            inTurn(volumes, nestedVolumes, volumeOverFiles, readOnlyVolumeOverFiles, subpaths, pause),
		"VolumesAfterCrash":  volumesAfterCrash,
		"Logs":               inTurn(logs, timedLogs),
		"CommandEnvironment": inTurn(commandAndEnvironment, surroundings, stopSignal, configuration, configurationBehindLinks),
		"LogsLines":          longLines,
		"Exec":               inTurn(execute, copyFiles),
		"ExecKilled":         executionKilled,
		"ExecLeft":           executionLeft,
		"Console":            console,
		"Memory":             inTurn(memory, childOutOfMemory),
		"Pids":               inTurn(pids, pidsLimitHit, orphans),
		"NewLimits":          inTurn(newLimits, resized),
		"CPU":                cpu,
	}
}

// Run checks the whole contract; every test gets a new harness.
func Run(t *testing.T, open func(t *testing.T) Harness) {
	RunOnly(t, open, slices.Sorted(maps.Keys(tests()))...)
}

// RunOnly runs only the named tests, for a second harness that differs in a few things.
func RunOnly(t *testing.T, open func(t *testing.T) Harness, names ...string) {
	all := tests()
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			test, ok := all[name]
			if !ok {
				t.Fatalf("drivertest has no test %q", name)
			}
			s := newSuite(t, name, open)
			test(s)
			if slices.Contains(s.Skips, name) {
				t.Error("the harness says that this test is skipped, and it is not: its carrier can do it, so take the name from Skips")
			}
		})
	}
}

// suite is one test with its harness.
type suite struct {
	*testing.T
	Harness
	name string
	ctx  context.Context
}

func newSuite(t *testing.T, name string, open func(t *testing.T) Harness) *suite {
	ctx, cancel := context.WithTimeout(t.Context(), 2*Patience)
	t.Cleanup(cancel)
	return &suite{T: t, Harness: open(t), name: name, ctx: ctx}
}

// needs skips a test whose carrier lacks what it needs, if the harness allows that.
func (s *suite) needs(has bool, what string) {
	s.Helper()
	switch {
	case has:
	case slices.Contains(s.Skips, s.name):
		require.NotApplicable(s, "the carrier lacks "+what)
	default:
		s.Fatalf("the carrier lacks %s, and its harness does not name %s in Skips", what, s.name)
	}
}

// instance makes an instance that is deleted when the test ends.
func (s *suite) instance() driver.Instance {
	s.Helper()
	instance := s.Instance(s.T)
	s.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), Patience)
		defer cancel()
		if err := s.Driver.Delete(ctx, instance.ID); err != nil {
			s.Errorf("delete at the end: %v", err)
		}
	})
	return instance
}

// ending makes the instance end by itself, with the code if its carrier knows other ones than 0,
// and returns the code.
func (s *suite) ending(instance driver.Instance, code int) (driver.Instance, int) {
	if s.Exit == nil {
		instance.Spec.Image = s.ExitImage
		return instance, 0
	}
	instance.Spec.Command = s.Exit(code)
	return instance, code
}

// must ends the test after an error.
func (s *suite) must(doing string, err error) {
	s.Helper()
	if err != nil {
		s.Fatalf("%s: %v", doing, err)
	}
}

// run creates and starts an instance.
func (s *suite) run(instance driver.Instance) {
	s.Helper()
	s.create(instance)
	s.start(instance)
}

func (s *suite) create(instance driver.Instance) {
	s.Helper()
	s.must("create", s.Driver.Create(s.ctx, instance, func(string, string) {}))
}

func (s *suite) start(instance driver.Instance) {
	s.Helper()
	s.Port(s.T, instance)
	s.must("start", s.Driver.Start(s.ctx, instance.ID))
}

func (s *suite) stop(instance driver.Instance) {
	s.Helper()
	s.must("stop", s.Driver.Stop(s.ctx, instance.ID, 10*time.Second))
}

func (s *suite) remove(instance driver.Instance) {
	s.Helper()
	s.must("delete", s.Driver.Delete(s.ctx, instance.ID))
}

func (s *suite) status(instance driver.Instance) driver.Status {
	s.Helper()
	status, err := s.Driver.Status(s.ctx, instance.ID)
	s.must("status", err)
	if status.ID != instance.ID {
		s.Fatalf("status is of %q, want %q", status.ID, instance.ID)
	}
	return status
}

// is checks the condition that a call must have left behind when it returned.
func (s *suite) is(instance driver.Instance, want driver.Condition) driver.Status {
	s.Helper()
	status := s.status(instance)
	if status.Condition != want {
		s.Fatalf("condition is %s (%+v), want %s", status.Condition, status, want)
	}
	return status
}

// becomes waits for a condition that comes by itself.
func (s *suite) becomes(instance driver.Instance, want driver.Condition) driver.Status {
	s.Helper()
	var status driver.Status
	s.eventually("condition "+string(want), func() bool {
		status = s.status(instance)
		return status.Condition == want
	})
	return status
}

func (s *suite) eventually(what string, holds func() bool) {
	s.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	deadline := time.NewTimer(Patience)
	defer deadline.Stop()
	for !holds() {
		select {
		case <-tick.C:
		case <-deadline.C:
			s.Fatalf("%s did not come within %s", what, Patience)
		case <-s.ctx.Done():
			s.Fatalf("%s: %v", what, s.ctx.Err())
		}
	}
}

// refused checks an error's class.
func (s *suite) refused(doing string, err, class error) {
	s.Helper()
	if !errors.Is(err, class) {
		s.Fatalf("%s: error is %v, want one of class %q", doing, err, class)
	}
}

// listed finds an instance in the list of a driver.
func (s *suite) listed(d driver.Driver, instance driver.Instance) (driver.Status, bool) {
	s.Helper()
	list, err := d.List(s.ctx)
	s.must("list", err)
	i := slices.IndexFunc(list, func(status driver.Status) bool { return status.ID == instance.ID })
	if i < 0 {
		return driver.Status{Condition: driver.Absent}, false
	}
	return list[i], true
}

// shell makes an instance run a script.
func shell(instance driver.Instance, script string) driver.Instance {
	instance.Spec.Command = []string{"/bin/sh", "-c", script}
	return instance
}
