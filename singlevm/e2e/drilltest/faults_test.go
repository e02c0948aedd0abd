package drilltest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// fault is a partial failure of a machine, or of the link between two.
type fault struct {
	cause string   // a regular expression for the words by which status must name it
	roles []string // of its possible victims
	begin func(context.Context, *round) (end func(context.Context) error, err error)

	repairable    bool          // ciao can undo it, so the victim must serve too
	harmsDatabase bool          // PostgreSQL need not work on the victim
	first         bool          // it precedes the operation, which could move its target away
	incubation    time.Duration // until its effects show, if that is longer than usual
}

const (
	engineCause = "engine|docker"
	proxyCause  = "proxy|ingress"
	cnciCause   = "CNCI|gateway"
	linkCause   = "reach|tunnel|connect|packet"
)

var (
	machineRoles = []string{"leader", "database", "singleton"}
	linkRoles    = []string{"leader-gateway", "gateway-database", "database-replica", "follower-follower"}

	isEngine = machinetest.Words("dockerd")
	isProxy  = machinetest.Words("ciao", "run", "ingress")
	isAgent  = machinetest.Words("ciao", "run", "cnci")
	isDNS    = machinetest.Words("dnsmasq")
)

var faults = map[string]fault{
	"dead-engine": {cause: engineCause, roles: machineRoles, begin: stopEngine, harmsDatabase: true},
	// Health checks must fail several times before anything changes.
	"frozen-engine": {cause: engineCause, roles: machineRoles, begin: strike(syscall.SIGSTOP, isEngine), incubation: 40 * time.Second},
	"dead-proxy":    {cause: proxyCause, roles: machineRoles, begin: strike(syscall.SIGKILL, isProxy), repairable: true, first: true},
	"frozen-proxy":  {cause: proxyCause, roles: machineRoles, begin: strike(syscall.SIGSTOP, isProxy), repairable: true, first: true},
	"dead-cnci":     {cause: cnciCause, roles: []string{"gateway"}, begin: strike(syscall.SIGKILL, isAgent, isDNS), repairable: true, first: true},
	"frozen-cnci":   {cause: cnciCause, roles: []string{"gateway"}, begin: strike(syscall.SIGSTOP, isAgent, isDNS), repairable: true, first: true},

	"cut-link":     {cause: linkCause, roles: linkRoles, begin: drop("", true)},
	"one-way-link": {cause: linkCause, roles: linkRoles, begin: drop("", false)},
	"blocked-udp":  {cause: linkCause, roles: linkRoles, begin: drop("meta l4proto udp", true)},
	"packet-loss":  {cause: linkCause, roles: linkRoles, begin: drop("numgen random mod 100 < 30", true)},
	"small-mtu":    {cause: "MTU", roles: linkRoles, begin: drop("meta length > 1400", true)},

	"slow-disk":      {cause: "disk", roles: machineRoles, begin: slowDisk, harmsDatabase: true},
	"full-disk":      {cause: "disk", roles: machineRoles, begin: fillDisk, harmsDatabase: true},
	"read-only-disk": {cause: "disk", roles: machineRoles, begin: failDisk, harmsDatabase: true},
}

// signal sends a signal to those of the processes that still run.
func signal(processes []machinetest.Process, number syscall.Signal) error {
	for _, p := range processes {
		if !p.Running() {
			continue
		}
		if err := syscall.Kill(p.PID, number); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("signal %s: %w", p.Command(), err)
		}
	}
	return nil
}

// strike kills or freezes the victim's processes of some kinds.
func strike(number syscall.Signal, kinds ...func(machinetest.Process) bool) func(context.Context, *round) (func(context.Context) error, error) {
	return func(_ context.Context, r *round) (func(context.Context) error, error) {
		var struck []machinetest.Process
		for _, kind := range kinds {
			found := r.victims[0].Find(kind)
			if len(found) == 0 {
				return nil, fmt.Errorf("%s does not run the process to strike", r.victims[0])
			}
			struck = append(struck, found...)
		}
		return func(context.Context) error { return signal(struck, syscall.SIGCONT) }, signal(struck, number)
	}
}

// stopEngine ends the engine with its containers. Nothing starts it again during the fault.
func stopEngine(ctx context.Context, r *round) (func(context.Context) error, error) {
	engine := r.victims[0].Find(isEngine)
	if len(engine) == 0 {
		return nil, fmt.Errorf("%s has no engine", r.victims[0])
	}
	if err := signal(engine, syscall.SIGTERM); err != nil {
		return nil, err
	}
	return r.victims[0].StartEngine, within(ctx, time.Minute, func(context.Context) error {
		if slices.ContainsFunc(engine, machinetest.Process.Running) {
			return errors.New("the engine does not stop")
		}
		return nil
	})
}

// drop discards matching packets from the first victim to the second, and perhaps those back.
func drop(expression string, bothWays bool) func(context.Context, *round) (func(context.Context) error, error) {
	return func(ctx context.Context, r *round) (func(context.Context) error, error) {
		err := r.router.Drop(ctx, r.victims[0], r.victims[1], expression)
		if err == nil && bothWays {
			err = r.router.Drop(ctx, r.victims[1], r.victims[0], expression)
		}
		return func(ctx context.Context) error {
			dropped, err := r.router.Mend(ctx)
			r.logf("the router has dropped %d packets", dropped)
			return err
		}, err
	}
}

func slowDisk(ctx context.Context, r *round) (func(context.Context) error, error) {
	const delay = 300 * time.Millisecond
	victim := r.victims[0]
	victim.DelayFlushes(delay)
	began := time.Now()
	_, err := victim.Shell(ctx, "echo >/var/lib/probe; sync /var/lib/probe")
	if took := time.Since(began); err == nil && took < delay {
		err = fmt.Errorf("an fsync on the slow disk took only %s", took)
	}
	return func(context.Context) error { victim.DelayFlushes(0); return nil }, err
}

func fillDisk(ctx context.Context, r *round) (func(context.Context) error, error) {
	return r.victims[0].FreeDisk, r.victims[0].FillDisk(ctx)
}

func failDisk(ctx context.Context, r *round) (func(context.Context) error, error) {
	victim := r.victims[0]
	return func(ctx context.Context) error {
		if err := victim.PowerOff(); err != nil {
			return err
		}
		return victim.Boot(ctx)
	}, victim.FailDisk(ctx)
}
