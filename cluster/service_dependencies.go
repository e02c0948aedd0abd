package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// MaxDependencies is how many services one service can wait for.
const MaxDependencies = 64

// Until is the dependency's condition with its default.
func (d Dependency) Until() Condition { return cmp.Or(d.Condition, UntilReady) }

// Wait records that a service starts nothing new until its dependencies are met.
type Wait struct {
	Since time.Time `json:"since,omitzero"`
	// Blocker is the last failed dependency that an event has reported.
	Blocker string `json:"blocker,omitempty"`
}

// Waits reports whether the service waits for its dependencies.
func (s Service) Waits() bool { return !s.Wait.Since.IsZero() && !s.Deleting }

func (p *Problems) addDependencies(all []Dependency) {
	if len(all) > MaxDependencies {
		p.Add("depends_on", "must have at most %d entries", MaxDependencies)
		return
	}
	for n, d := range all {
		at := fmt.Sprintf("depends_on[%d].", n)
		switch {
		case d.Service == "":
			p.Add(at+"service", "is missing; name the service to wait for")
		case slices.ContainsFunc(all[:n], func(other Dependency) bool { return other.Service == d.Service }):
			p.Add(at+"service", "%.70q is listed twice; remove one entry", d.Service)
		default:
			p.AddOwnerName(at+"service", d.Service)
		}
		known := slices.Contains([]Condition{UntilStarted, UntilReady, UntilCompleted}, d.Until())
		p.AddIf(!known, at+"condition", "%.40q is not known; use started, ready or completed", d.Condition)
	}
}

// Cycle names services that each depend on the next. The last depends on the first.
type Cycle []string

func (c Cycle) String() string {
	return fmt.Sprintf("forms a cycle, %s -> %s; remove one of these dependencies", strings.Join(c, " -> "), c[0])
}

// StartOrder sorts services so that each follows those that it depends on, directly or through
// others, and keeps their order otherwise. It also returns the first cycle that it finds.
func StartOrder(names []string, dependenciesOf func(name string) []Dependency) (order []string, cycle Cycle) {
	wanted, seen := map[string]bool{}, map[string]bool{}
	for _, name := range names {
		wanted[name] = true
	}
	var visit func(path []string, name string)
	visit = func(path []string, name string) {
		if seen[name] {
			if at := slices.Index(path, name); at >= 0 && cycle == nil {
				cycle = slices.Clone(path[at:])
			}
			return
		}
		seen[name], path = true, append(path, name)
		for _, d := range dependenciesOf(name) {
			visit(path, d.Service)
		}
		if wanted[name] {
			order = append(order, name)
		}
	}
	for _, name := range names {
		visit(nil, name)
	}
	return order, cycle
}
