package singlevm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/runner"
	"github.com/ciaocloud/ciao/bat/suite"
	batnetwork "github.com/ciaocloud/ciao/bat/suite/network"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/node/driver/vm"
	"github.com/ciaocloud/ciao/internal/hint"
)

// verifyTimeout bounds all of Verify, which with --full builds an image and boots a distribution.
const verifyTimeout = 20 * time.Minute

// selection matches the tests of bat that Verify runs, and the checks of the host.
const selection = "^(smoke/Nodes|instance/StopStart|volume/Data|network/Outside|host/.*)$"

// verifyRun is the prefix of the tenants that Verify makes. It is fixed, so that the next run finds
// what a killed one left.
const verifyRun = bat.Prefix + "verify"

// BusyboxWorkload is the public workload whose image the tests use.
const BusyboxWorkload = "busybox"

var debianGuest = batnetwork.Guest{Workload: debianImage, User: "ciao", Boot: 15 * time.Minute}

// Verify proves that the cluster works, by a selection of bat's tests and by checks of the host,
// which run at the same time. They work in tenants of their own, which are always removed.
func (s *Setup) Verify(ctx context.Context) error {
	if set, err := config.Load(s.layout.ClusterFile()); err == nil {
		s.config.TimeScale = max(s.config.TimeScale, set.TimeScale)
	}
	ctx, cancel := context.WithTimeout(ctx, s.scaled(verifyTimeout))
	defer cancel()
	operator, err := s.layout.operator()
	if err != nil {
		return err
	}
	defer operator.Close()
	var steps []step
	if s.config.Full {
		steps = append(steps, step{"image and workload " + debianImage, func(ctx context.Context) error { return s.provideDebian(ctx, operator) }})
	}
	checks := &hostChecks{setup: s}
	steps = append(steps,
		step{"the nodes are ready", func(ctx context.Context) error { return s.waitReady(ctx, upLimit) }},
		step{"workloads and pools for containers and processes", func(ctx context.Context) error { return s.provided(ctx, operator) }},
		step{"a workload for VMs", func(ctx context.Context) (err error) {
			checks.guest, err = s.guest(ctx, operator)
			return err
		}})
	if err := s.steps(ctx, steps); err != nil {
		return err
	}
	// Before the tests, which give the machine further addresses for a while.
	if checks.addresses, err = machineAddresses(); err != nil {
		return err
	}
	return s.runTests(ctx, append([]bat.Suite{checks.suite()}, suite.All()...))
}

// provided fails if a user has deleted what setup made for the tests.
func (s *Setup) provided(ctx context.Context, operator *client.Client) error {
	_, err := operator.Workload(ctx, BusyboxWorkload)
	if err == nil {
		_, err = operator.Pool(ctx, PoolName)
	}
	if errors.Is(err, cluster.ErrNotFound) {
		err = fmt.Errorf("%w; `%s` recreates it", err, s.layout.command("setup"))
	}
	return err
}

// guest chooses the VMs. It returns errLeftOut if there are to be none.
func (s *Setup) guest(ctx context.Context, operator *client.Client) (batnetwork.Guest, error) {
	guest := batnetwork.Tiny
	if s.config.Full {
		guest = debianGuest
	}
	if vm.Emulated() {
		s.progress.say("! this machine's own processor is emulated, so no VM is tested; with KVM, `%s --suite smoke` tests one", hint.Sudo(hint.Program("bat")))
		return batnetwork.Guest{}, errLeftOut
	}
	workloads, err := operator.Workloads(ctx)
	if err == nil && !slices.ContainsFunc(workloads, func(w api.Workload) bool { return w.Name == guest.Workload }) {
		s.progress.say("! there is no workload %s, so no VM is tested; `%s` says why", guest.Workload, s.layout.command("setup"))
		return batnetwork.Guest{}, errLeftOut
	}
	return guest, err
}

// runTests runs the selection, and returns the first failure.
func (s *Setup) runTests(ctx context.Context, suites []bat.Suite) error {
	access, err := bat.SinglevmAccess(s.layout.Root)
	if err != nil {
		return err
	}
	access.TimeScale = s.config.TimeScale
	judged, err := bat.Connect(ctx, bat.Config{
		Access:     access,
		Ciao:       s.layout.program("ciao"),
		Disruptive: true, // for singlevm's pools; the selection has no test that is marked so
	})
	if err != nil {
		return err
	}
	defer judged.Close()
	judged.Run = verifyRun
	if _, err := judged.Sweep(ctx, verifyRun+"-"); err != nil {
		return fmt.Errorf("remove what an earlier verify left: %w", err)
	}
	var first error
	err = runner.Run(ctx, judged, suites, selection, func(o bat.Outcome) { first = cmp.Or(first, s.report(o)) })
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("%w: the tests took more than %s", cluster.ErrTimeout, s.scaled(verifyTimeout))
	}
	return cmp.Or(err, ctx.Err(), first)
}

// report prints a test's line, and returns its failure.
func (s *Setup) report(o bat.Outcome) error {
	switch o.Status {
	case bat.Passed:
		s.progress.done(o.Test.Summary, o.Took, nil)
	case bat.Failed:
		err := testFailure{o, s.layout}
		s.progress.done(o.Test.Summary, o.Took, err)
		s.progress.say("  %s", strings.Join(o.Log, "\n  "))
		return err
	default:
		s.progress.say("! %s", o.Reason)
		s.progress.done(o.Test.Summary, o.Took, errLeftOut)
	}
	return nil
}

// testFailure keeps the class of the error behind a failed test, which decides the exit code.
type testFailure struct {
	bat.Outcome
	layout Layout
}

func (f testFailure) Error() string {
	reason, _, _ := strings.Cut(f.Reason, "\n")
	return fmt.Sprintf("%s/%s: %s; `%s` and `%s` have details", f.Suite, f.Test.Name, reason, f.layout.command("doctor"), f.layout.command("logs"))
}

func (f testFailure) Unwrap() error { return f.Cause }
