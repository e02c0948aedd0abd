package drilltest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// shortestFault and longestFault bound a fault, which otherwise ends as soon as it is judged.
	shortestFault = 20 * time.Second
	longestFault  = 2*promise + steady
	// operationPatience is how long a fault lasts only because the operation has not ended.
	operationPatience = 35 * time.Second
)

// round is one fault during one operation.
type round struct {
	*site
	t         *testing.T
	random    *rand.Rand
	fault     fault
	operation *operation
	roles     map[string]*server // before the round
	victims   []*server          // a machine, or the ends of a link
	console   *server            // the healthy machine on which the owner types
	struck    time.Time
	headline  string // the first entry of status at the end of the fault

	mu        sync.Mutex
	broken    []string  // the rules that were violated
	ended     time.Time // of the operation's first attempt
	succeeded bool
}

// failf reports the violation of a rule, once.
func (r *round) failf(rule, format string, arguments ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(r.broken, rule) {
		r.broken = append(r.broken, rule)
		message := rule + ": " + fmt.Sprintf(format, arguments...)
		r.t.Error(message)
		r.summaryf("  %s", message)
	}
}

func (r *round) violated(rule string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Contains(r.broken, rule)
}

func (r *round) choose(machines []*server) *server { return machines[r.random.IntN(len(machines))] }

// cast finds the victims. If both ends of a link have their roles on one machine, the second end is
// the other machine with the most replicas.
func (r *round) cast(roles string) {
	for role := range strings.SplitSeq(roles, "-") {
		candidates := without(r.members, r.victims...)
		switch {
		case slices.Contains(candidates, r.roles[role]):
			candidates = []*server{r.roles[role]}
		case role == "follower":
			candidates = without(candidates, r.roles["leader"])
		case role == "replica":
			candidates = without(candidates, r.roles["database"])
		}
		r.victims = append(r.victims, slices.MaxFunc(candidates, func(a, b *server) int { return len(a.Find(isReplica)) - len(b.Find(isReplica)) }))
	}
	r.console = r.choose(without(r.members, r.victims...))
}

// separateSingleton moves the singleton away from PostgreSQL, whose loss would excuse its own.
func (r *round) separateSingleton(ctx context.Context) error {
	if r.roles["singleton"] != r.roles["database"] {
		return nil
	}
	to := r.choose(without(r.members, r.roles["database"]))
	name, err := r.instance(ctx, "about")
	if err == nil {
		err = r.command(to, asTenant("move", name, "--to", to.Name, "--wait")...)(ctx)
	}
	if err != nil {
		return err
	}
	r.roles["singleton"] = to
	return r.awaitHealth(ctx)
}

func (r *round) describeVictims() string {
	var all []string
	for _, victim := range r.victims {
		roles := slices.DeleteFunc(slices.Sorted(maps.Keys(r.roles)), func(role string) bool { return r.roles[role] != victim })
		all = append(all, fmt.Sprintf("%s (%s)", victim, strings.Join(append(roles, fmt.Sprint(len(victim.Find(isReplica)), " replicas")), ", ")))
	}
	return strings.Join(all, " to ")
}

// play reports whether the site is healthy afterwards.
func (r *round) play(s scenario) (healthy bool) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 15*time.Minute+r.hold)
	defer cancel()
	began := time.Now()
	require.NoError(r.t, within(ctx, time.Minute, func(ctx context.Context) (err error) {
		if r.roles, err = r.findRoles(ctx); err == nil && s.role == "singleton" {
			err = r.separateSingleton(ctx)
		}
		return err
	}))
	r.cast(s.role)
	var err error
	r.operation, err = operations[s.operation](ctx, r)
	require.NoError(r.t, err)
	victims := r.describeVictims()
	r.logf("round %s: %s, during the %s", s, victims, r.operation.title)

	attempt, interrupt := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer interrupt()
	start := func() {
		running.Go(func() {
			err := r.operation.run(attempt)
			r.mu.Lock()
			defer r.mu.Unlock()
			r.ended, r.succeeded = time.Now(), err == nil
		})
	}
	gap, faultFirst := time.Duration(r.random.Int64N(int64(3*time.Second))), r.random.IntN(2) == 0 || r.fault.first
	if !faultFirst {
		start()
		require.NoError(r.t, wait.Sleep(ctx, gap))
	}
	r.struck = time.Now()
	r.logf("the fault begins")
	end, err := r.fault.begin(ctx, r)
	require.NoError(r.t, err)
	if faultFirst {
		require.NoError(r.t, wait.Sleep(ctx, gap))
		start()
	}

	r.watch(ctx)
	lasted, outages, outcome := since(r.struck), r.outages(), r.outcome()
	r.explainFailure(ctx, "during the fault")
	r.logf("the fault ends")
	require.NoError(r.t, end(ctx))

	mended, known := time.Now(), len(r.broken)
	timer := time.AfterFunc(recoveryLimit, func() {
		r.failf("operation", "it still waits %s after the fault", recoveryLimit)
		interrupt()
	})
	running.Wait()
	timer.Stop()
	healthy = r.recover(ctx)
	if len(r.broken) > known {
		r.explainFailure(ctx, "after the fault")
	}
	verdict := "ok"
	if len(r.broken) > 0 {
		verdict = "FAILED " + strings.Join(r.broken, ", ")
	}
	line := fmt.Sprintf("%s: %s; %s for %s; the %s %s; without service: %s; status: %s; recovery %s, round %s",
		s, verdict, victims, lasted, r.operation.title, outcome, outages, r.headline, since(mended), since(began))
	r.t.Log(line)
	r.summaryf("%s", line)
	return healthy
}

func (r *round) explainFailure(ctx context.Context, when string) {
	if r.t.Failed() {
		text := r.describe(ctx, r.console)
		r.t.Logf("%s:\n%s", when, text)
		r.logf("%s:\n%s", when, text)
	}
}

func (r *round) outcome() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.ended.IsZero():
		return "waited"
	case r.succeeded:
		return "succeeded"
	}
	return "failed"
}

// outages lists the time without service of each address, counting one period for each failure.
func (r *round) outages() string {
	var all []string
	for _, s := range r.client.addresses() {
		e := r.client.experience(s, r.struck)
		text := fmt.Sprint(s, " ", time.Duration(e.failures)*visitPeriod)
		if e.failures > 0 {
			text += fmt.Sprintf(" (until %.0fs)", e.last.Sub(r.struck).Seconds())
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// plannedUntil is the time until which the operation may begin an outage by restarting a service.
// One whose command has failed may continue in the cluster.
func (r *round) plannedUntil() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !r.operation.interrupts:
		return time.Time{}
	case r.succeeded:
		return r.ended
	}
	return time.Now()
}

// watch judges the site during the fault, and returns as soon as the verdict is known.
func (r *round) watch(ctx context.Context) {
	database, excused := r.roles["database"], false
	var explained error
	var asked time.Time
	for wait.Sleep(ctx, time.Second) == nil {
		copies := r.running(isDatabase)
		if len(copies) > 1 && len(r.running(isDatabase)) > 1 { // one look could see both ends of a move
			r.failf("rows", "PostgreSQL runs on %v at once", copies)
		} else if len(copies) == 1 {
			database = copies[0]
		} else if !excused && r.fault.cause == "disk" { // on a bad disk, it may not get as far as running
			if id, _ := r.victims[0].Run(ctx, "docker", "ps", "-aq", "--filter", "ancestor=ciao-postgresql:local"); id != "" {
				database = r.victims[0]
			}
		}
		// A frozen engine can neither start PostgreSQL nor end its pause.
		trapped := r.fault.cause == engineCause && (len(copies) == 0 || r.operation.pausesDatabase)
		excused = excused || database == r.victims[0] && (r.fault.harmsDatabase || trapped)

		seen := map[*server]experience{}
		failing, overdue := false, false
		for _, s := range r.client.addresses() {
			e := r.client.experience(s, r.struck)
			seen[s], failing, overdue = e, failing || !e.serves(), overdue || e.overdue() && !e.serves()
		}
		served := excused || r.judgeService(seen)

		elapsed := time.Since(r.struck)
		due := elapsed >= max(shortestFault, r.fault.incubation, r.hold) && (r.outcome() != "waited" || elapsed >= operationPatience)
		over := elapsed > longestFault+r.hold
		if over || due && served && !failing || (overdue || due && served) && time.Since(asked) > 3*time.Second {
			asked, explained = time.Now(), r.checkStatus(ctx)
			if overdue && explained != nil {
				r.failf("status", "requests have failed for %s, but %v", promise, explained)
			}
			if over || due && served && (!failing || explained == nil || r.violated("status")) {
				return
			}
		}
	}
}

// judgeService checks that the healthy machines serve again in time, and reports whether that is
// decided. The cluster may give up a faulty machine, or either end of a faulty link.
func (r *round) judgeService(seen map[*server]experience) (decided bool) {
	var groups [][]*server // one address of each must serve
	for _, s := range r.client.addresses() {
		if r.fault.repairable || !slices.Contains(r.victims, s) {
			groups = append(groups, []*server{s})
		}
	}
	if len(r.victims) == 2 && len(without(r.victims, r.client.addresses()...)) == 0 {
		groups = append(groups, r.victims)
	}
	decided, planned := true, r.plannedUntil()
	for _, group := range groups {
		timely := slices.DeleteFunc(slices.Clone(group), func(s *server) bool { return seen[s].late(r.struck, planned) })
		if len(timely) == 0 {
			r.failf("service", "requests through %v still fail %s after the fault began: %v", group, since(r.struck), seen[group[0]].err)
		}
		decided = decided && slices.ContainsFunc(timely, func(s *server) bool { return seen[s].serves() })
	}
	return decided || r.violated("service")
}

// askable returns the machines to ask for the status, the healthy ones first.
func (r *round) askable() []*server {
	return slices.Concat([]*server{r.console}, without(r.members, append([]*server{r.console}, r.victims...)...), r.victims)
}

// checkStatus returns an error unless the operator is told the cause, and the tenant something.
func (r *round) checkStatus(ctx context.Context) error {
	status, err := r.status(ctx, r.askable(), true)
	if err != nil {
		r.headline = "no answer"
		return err
	}
	if line := headline(status); line != r.headline {
		r.headline = line
		r.logf("status after %s: %s", since(r.struck), line)
	}
	var hosts []string
	for _, victim := range r.victims {
		hosts = append(hosts, victim.Name)
	}
	if err := namesCause(status, r.fault.cause, hosts...); err != nil {
		return err
	}
	if status, err = r.status(ctx, r.askable(), false); len(status.Items) == 0 {
		return cmp.Or(err, errTenantUnaware)
	}
	return nil
}
