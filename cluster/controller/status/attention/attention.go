// Package attention decides whether a resource needs a person, and what that person should do
// first. Each function is pure, and returns nil if all is well. Deliberate states, such as stopped,
// never need attention, and no decision depends on the wording of a reason.
package attention

import (
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

func concern(severity cluster.Severity, cause cluster.Cause, summary, detail string, since time.Time, next cluster.NextStep) *cluster.Concern {
	return &cluster.Concern{Severity: severity, Cause: cause, Summary: summary, Detail: detail, Since: since, Next: next}
}

// step returns the next step `ciao VERB KIND REF`.
func step(advice, verb, kind, ref string) cluster.NextStep {
	return cluster.NextStep{Advice: advice, Command: fmt.Sprintf("ciao %s %s %s", verb, kind, ref), Kind: kind, Ref: ref}
}

// ForViewer replaces a step that viewers cannot take, because they may not read logs.
func ForViewer(next cluster.NextStep) cluster.NextStep {
	if next.View != cluster.ViewLog {
		return next
	}
	return step("Ask a member to read the log", "show", next.Kind, next.Ref)
}
