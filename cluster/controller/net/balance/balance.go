// Package balance decides which instances of a service may get its connections. A CNCI's balancer
// and the ingress both use it, so they agree. They differ only in who judges readiness: the CNCI
// uses its own probes, and the ingress uses the recorded verdicts.
package balance

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// MayServe reports whether a service's instance is missing but may still be running, because only
// its launcher may be down. Probes then decide.
func MayServe(i cluster.Instance) bool {
	return i.Service != "" && i.State == cluster.Missing && i.Desired == cluster.WantActive
}

// Member reports whether a service's instance is or may be running, and is neither meant to stop
// nor sidelined.
func Member(i cluster.Instance) bool {
	return (state.Runs(i) || MayServe(i)) && !i.Retired && !i.Departing && !i.Member.Sidelined
}

// WithoutReplaced removes the missing members of a service once the others make up its count,
// because two copies of a database must not share an address. It modifies members.
func WithoutReplaced[T any](members []T, count int, missing func(T) bool) []T {
	for _, m := range members {
		if !missing(m) {
			count--
		}
	}
	if count > 0 {
		return members
	}
	return slices.DeleteFunc(members, missing)
}

// Lenient reports whether outside clients reach the service's only instance while it is unready.
// It applies only if the count is 1.
func Lenient(s cluster.Service) bool {
	return s.Current.Spec.Health != nil && s.Current.Spec.Health.NoRestart
}
