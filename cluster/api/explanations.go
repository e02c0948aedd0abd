package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// InstanceExplanation says why an instance is where it is, or has no node.
type InstanceExplanation struct {
	Instance     Instance   `json:"instance" doc:"its explanation was recorded when it was placed; its reason says what it waits for, or what went wrong"`
	Present      *Placement `json:"present,omitempty" doc:"without a node: whether one could take it now; with a node, for operators: how that node compares with the others now"`
	PresentError string     `json:"present_error,omitempty" doc:"why present is missing, if the scheduler could not be asked"`

	CheckOutput string         `json:"check_output,omitempty" doc:"the end of what its failing health command printed, or why the check cannot be made; hidden from viewers"`
	Restarted   bool           `json:"restarted_if_failed,omitempty" doc:"its service restarts it when its health is failed"`
	Update      *WaitingUpdate `json:"update,omitempty" doc:"the update of its service, if that waits for it"`
}

// WaitingUpdate is an update of a service that an instance holds up by not being ready.
type WaitingUpdate struct {
	State      cluster.RolloutState `json:"state" doc:"updating, rolling-back, paused or failed"`
	Deadline   time.Time            `json:"deadline,omitzero" required:"false" doc:"when the update fails unless the instance is ready"`
	RollbackTo uint64               `json:"rollback_to,omitempty" doc:"the revision that the service then returns to; without one, the update stops"`
}

// ExplainWorkloads asks what would happen if instances of these workloads were created at once.
type ExplainWorkloads struct {
	Workloads []ExplainWorkload `json:"workloads" minItems:"1"`
}

// ExplainWorkload has either Workload or Definition.
type ExplainWorkload struct {
	Workload   string          `json:"workload,omitempty" maxLength:"64" doc:"name or id of a stored workload"`
	Definition *CreateWorkload `json:"definition,omitempty" doc:"a workload that need not be stored; it is tried as a private one"`
	Count      int             `json:"count,omitempty" minimum:"1" maximum:"10000" default:"1" doc:"number of instances"`
}

// WorkloadExplanation says what would happen to new instances of a workload.
type WorkloadExplanation struct {
	Workload    string     `json:"workload" doc:"its name"`
	Count       int        `json:"count" doc:"number of instances asked about"`
	Fits        bool       `json:"fits" doc:"the request would be accepted, and every instance and CNCI would get a node"`
	Problem     *Problem   `json:"problem,omitempty" doc:"the error that would refuse the request before placement"`
	Placement   *Placement `json:"placement,omitempty" doc:"missing if there is a problem"`
	CNCIRefusal string     `json:"cnci_refusal,omitempty" doc:"why the CNCI of a new subnet would get no node"`
}

// Placement is what the scheduler would decide now.
type Placement struct {
	Policy      cluster.PlacementPolicy `json:"policy"`
	Placed      int                     `json:"placed" doc:"number of instances that would get a node; 0 for all but operators unless every instance would"`
	Nodes       []PlacedOn              `json:"nodes" nullable:"false" doc:"where they would go; all but operators see only the first instance's node, and none for an existing instance"`
	Explanation string                  `json:"explanation,omitempty" doc:"why the first one would go to its node"`
	Refusal     string                  `json:"refusal,omitempty" doc:"why the others would get no node"`
	Permanent   bool                    `json:"permanent,omitempty" doc:"no node could take one even if it were empty"`
	Skipped     []SkippedNodes          `json:"skipped" nullable:"false" doc:"nodes that were filtered out, in the order of the filters: for the first instance without a node, or else for the first instance"`
	Shares      []NodeShare             `json:"shares,omitempty" doc:"operators only: up to 16 nodes that were compared for the first instance, beginning with its own"`
}

// PlacedOn is a node that would get instances.
type PlacedOn struct {
	Node      string `json:"node" doc:"id"`
	Hostname  string `json:"hostname"`
	Instances int    `json:"instances,omitempty" doc:"operators only, if several instances were asked about"`
}

// SkippedNodes counts the nodes that one filter refused. A node counts for the first such filter.
type SkippedNodes struct {
	Filter      string `json:"filter" doc:"such as labels, memory, cpu or disk"`
	Nodes       int    `json:"nodes"`
	Description string `json:"description" doc:"such as: without enough free memory"`
}

// NodeShare says how full a node is with the instance on it.
type NodeShare struct {
	Node     string  `json:"node" doc:"id"`
	Hostname string  `json:"hostname"`
	Share    float64 `json:"share" doc:"allocated part of its scarcest resource; 1 is full"`
	Cost     float64 `json:"cost,omitempty" doc:"e-pvm: the marginal cost, or -1 if the node has not reported its load"`
}
