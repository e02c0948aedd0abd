// Package explain asks the scheduler where instances would be placed, and why. It sends the
// requests that the reconciler would send, works on every controller, and changes nothing.
//
// Only operators get the shares of nodes and the numbers of instances that fit, which reveal what
// other tenants use. Everybody else gets the first instance's node, and whether all fit.
package explain

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// Caller is who asks.
type Caller struct {
	Scope    string // a tenant's id, or state.Operator
	Operator bool   // also if Scope is a tenant
}

// Instance is an instance as it is stored, and the scheduler's present view of it.
type Instance struct {
	cluster.Instance
	// Present is nil if there was nothing to ask, or if asking failed with Err.
	Present *payload.Answer
	Err     error
	Update  *Update // of its service, if that waits for it
}

// Instance asks whether a node could take an instance that has none. For operators it also asks how
// an instance's node compares with the others.
func (s *Scheduler) Instance(ctx context.Context, who Caller, r store.Reader, i cluster.Instance) Instance {
	q := payload.Question{Request: state.PlacementRequest(r, i, state.CompanyOf(r, i)), Count: 1, On: i.Node}
	moving := i.Node != "" && i.State == cluster.Pending
	if i.State == cluster.Deleting || i.State == cluster.Missing || moving || i.Node != "" && !who.Operator {
		return Instance{Instance: i}
	}
	answers, err := s.ask(ctx, who, []payload.Question{q})
	if err != nil {
		return Instance{Instance: i, Err: err}
	}
	if !who.Operator { // viewers may ask, and they know only the nodes that their instances are on
		for k := range answers[0].Nodes {
			answers[0].Nodes[k].Node = ""
		}
	}
	return Instance{Instance: i, Present: &answers[0]}
}
