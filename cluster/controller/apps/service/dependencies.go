package service

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// await makes a service wait for its dependencies, if it has any.
func await(s *cluster.Service, now time.Time) {
	if s.Wait = (cluster.Wait{}); len(s.Spec.DependsOn) > 0 && s.Spec.Count > 0 {
		s.Wait.Since = now
	}
}

// checkDependencies refuses dependencies that can never be met.
func checkDependencies(tx store.Tx, old, s cluster.Service) error {
	var problems cluster.Problems
	for n, d := range s.Spec.DependsOn {
		at := fmt.Sprintf("depends_on[%d].", n)
		switch other, found := state.ServiceNamed(tx, s.Tenant, d.Service); {
		case d.Service == s.Name, d.Optional:
		case !found || other.Deleting:
			problems.Add(at+"service", "there is no service %s; create it first, or make the dependency optional", d.Service)
		case d.Until() == cluster.UntilCompleted && neverCompletes(other):
			problems.Add(at+"condition", "%s never completes, because it restarts when it exits; give its workload on_exit: stay or restart-on-failure", d.Service)
		}
	}
	if len(problems) > 0 || slices.Equal(old.Spec.DependsOn, s.Spec.DependsOn) {
		return problems.Err()
	}
	_, cycle := cluster.StartOrder([]string{s.Name}, func(name string) []cluster.Dependency {
		if name == s.Name {
			return s.Spec.DependsOn
		}
		other, _ := state.ServiceNamed(tx, s.Tenant, name)
		return other.Spec.DependsOn
	})
	if cycle != nil {
		problems.Add("depends_on", "%s", cycle)
		return problems
	}
	return state.SerializeTenant(tx, s.Tenant) // or two requests could each add half of a cycle
}

func neverCompletes(s cluster.Service) bool {
	return s.Spec.Count > 0 && s.Current.Spec.OnExit.Restarts(new(0))
}

// waiting is what a service still waits for.
type waiting struct {
	unmet   []cluster.Dependency
	blocked cluster.Dependency // the first of unmet that has failed
	failure *Failure           // of blocked, or of a service that blocked waits for
}

// reason describes a wait that has not ended.
func (w waiting) reason() string {
	if w.failure != nil {
		return fmt.Sprintf("waits for %s, but %s", goal(w.blocked), w.failure.Reason)
	}
	return w.summary()
}

// summary is the reason without the failure, which may quote a program.
func (w waiting) summary() string {
	var goals []string
	for _, d := range w.unmet {
		goals = append(goals, goal(d))
	}
	return "waits for " + strings.Join(goals, ", and for ")
}

func goal(d cluster.Dependency) string {
	switch d.Until() {
	case cluster.UntilStarted:
		return d.Service + " to start"
	case cluster.UntilCompleted:
		return d.Service + " to complete"
	}
	return d.Service + " to be ready"
}

// graph evaluates dependencies in one snapshot. It visits each service once.
type graph struct {
	r     store.Reader
	known map[string]waiting // by id
}

// waitingOf evaluates the dependencies of a service, if it waits for them.
func waitingOf(r store.Reader, s cluster.Service) waiting {
	if !s.Waits() || s.Spec.Count == 0 {
		return waiting{}
	}
	return graph{r, map[string]waiting{}}.waitingOf(s)
}

func (g graph) waitingOf(s cluster.Service) waiting {
	w, known := g.known[s.ID]
	if known {
		return w
	}
	g.known[s.ID] = w
	for _, d := range s.Spec.DependsOn {
		met, failure := g.evaluate(s, d)
		if met || failure != nil && d.Optional {
			continue
		}
		if w.unmet = append(w.unmet, d); w.failure == nil && failure != nil {
			w.blocked, w.failure = d, failure
		}
	}
	g.known[s.ID] = w
	return w
}

// evaluate reports whether a dependency is met. If not, it returns the failure that prevents that,
// or nil if waiting may suffice.
func (g graph) evaluate(dependent cluster.Service, d cluster.Dependency) (met bool, _ *Failure) {
	failed := func(format string, arguments ...any) (bool, *Failure) {
		return false, &Failure{Service: d.Service, Cause: OfService, Reason: d.Service + " " + fmt.Sprintf(format, arguments...)}
	}
	s, found := state.ServiceNamed(g.r, dependent.Tenant, d.Service)
	until, rollout := d.Until(), s.Rollout
	switch {
	case !found || s.Deleting:
		return failed("does not exist")
	case s.Spec.Count == 0:
		return true, nil
	case s.Waits():
		return false, g.waitingOf(s).failure
	case !maps.Equal(versionsOf(s.Current, newestSecrets(g.r, s)), s.Current.Secrets):
		return false, nil // the loop is about to give it a new revision
	case until == cluster.UntilCompleted && neverCompletes(s):
		return failed("restarts when it exits, so it never completes")
	case until == cluster.UntilCompleted && rollout.Back && (rollout.Reason != "" || rollout.Started.After(dependent.Wait.Since)):
		// An older migration that completes again has not prepared anything for the dependent.
		return failed("was rolled back to revision %d%s", s.Current.Number, prefixed("; ", rollout.Reason))
	}
	r := locatedRoster(g.r, s)
	staying := r.staying()
	running := slices.DeleteFunc(slices.Clone(staying), (*member).stopped)
	lagging := slices.DeleteFunc(slices.Clone(running), func(m *member) bool { return m.meets(until, s) })
	switch {
	case len(staying) >= s.Spec.Count && len(running) == 0:
		return failed("is stopped; `ciao start instance %s` starts it", staying[0].Name)
	case len(staying) >= s.Spec.Count && len(lagging) == 0:
		return true, nil
	}
	for _, m := range lagging {
		// A program that is expected to end may have inherited a check that only a server passes.
		if f := m.failure(s); f != nil && (f.Cause != OfCheck || until != cluster.UntilCompleted) {
			return false, f
		}
		if m.ended() && !m.outdated() {
			return failed("has already exited with code 0; use condition completed or started")
		}
	}
	if rollout.Halted() {
		return failed("has not reached revision %d; %s", s.Current.Number, rollout.Reason)
	}
	return false, nil
}

func prefixed(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// meets reports whether an instance of a service meets a condition.
func (m *member) meets(condition cluster.Condition, s cluster.Service) bool {
	switch {
	case m.outdated() || m.Desired != cluster.WantActive:
		return false
	case condition == cluster.UntilStarted: // whatever its program has done since
		return m.State == cluster.Active || m.State == cluster.Exited || m.Restarts > 0
	case condition == cluster.UntilCompleted:
		return m.ended()
	}
	return m.Ready() && (!m.onTrial() || s.Revisions == 1) // an update on trial may be rolled back
}

// noteDependencies ends a service's wait when its dependencies are met, and reports whether it did.
// The update does not advance during the wait, so that the new revision does not start early.
func (p *planner) noteDependencies() (met bool) {
	s, w := &p.service, p.s.waiting
	switch {
	case !s.Waits():
	case len(w.unmet) == 0:
		if s.Wait = (cluster.Wait{}); s.Rollout.Active() {
			s.Rollout.Changed = p.s.now // its deadlines begin now
		}
		return true
	case w.failure != nil && w.failure.Service != s.Wait.Blocker:
		s.Wait.Blocker = w.failure.Service
		event := eventOf(*s, cluster.Warning, "DependencyFailed", "%s", w.reason())
		event.Instance, event.Summary = w.failure.quotes, "Service "+s.Name+" "+w.summary()
		p.events = append(p.events, event)
	}
	return false
}

// hasLeavingDependents reports whether a service that is being deleted must keep running for
// dependents that are being deleted, too. Those that only wait for a missing node do not count.
func hasLeavingDependents(r store.Reader, s cluster.Service) bool {
	for dependent := range state.ServicesAwaiting(r, s) {
		if !dependent.Deleting {
			continue
		}
		members := locatedRoster(r, dependent).members
		if len(members) == 0 || slices.ContainsFunc(members, func(m *member) bool { return !m.away }) {
			return true
		}
	}
	return false
}
