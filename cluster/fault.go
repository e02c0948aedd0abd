package cluster

import (
	"slices"
	"time"
)

// Fault is a part of a connected node that has not worked for some time.
type Fault struct {
	Cause Cause  `json:"cause" doc:"engine, disk, slow-disk, tunnel, mtu or storage"`
	Kind  Kind   `json:"kind,omitempty" doc:"with engine: the instances that it runs"`
	Peer  string `json:"peer,omitempty" doc:"with tunnel and mtu: id of the node at the other end"`
	MTU   int    `json:"mtu,omitempty" doc:"with mtu: the size of the largest packets that have passed"`
	// one sentence for the operator; that of a tunnel names both nodes
	Reason   string    `json:"reason"`
	Since    time.Time `json:"since"`
	Failover time.Time `json:"failover,omitzero" doc:"since when other nodes take over the work that the fault affects"`
}

// Causes of a [Fault], and of the concerns about it.
const (
	CauseEngine   Cause = "engine"    // the engine for one kind of instances does not answer
	CauseDisk     Cause = "disk"      // the node cannot write to its disk
	CauseSlowDisk Cause = "slow-disk" // a disk takes long to make writes durable
	CauseTunnel   Cause = "tunnel"    // packets between two nodes are lost
	CauseMTU      Cause = "mtu"       // only large ones are
)

// FailsOver reports whether other nodes take over the work that the fault affects.
func (f Fault) FailsOver() bool { return !f.Failover.IsZero() }

// SetAside reports whether the node gets no new work, because one of its faults fails over.
func (n Node) SetAside() bool { return slices.ContainsFunc(n.Faults, Fault.FailsOver) }

// FailingRequests describes a route whose requests keep failing at an ingress node.
type FailingRequests struct {
	Status int `json:"status"` // of the latest failure when it was reported
	// Problem is the proxy's reason; it is empty if an instance has sent that status.
	Problem string    `json:"problem,omitempty"`
	Most    bool      `json:"most,omitempty"` // at least half of the requests have failed
	Since   time.Time `json:"since"`
}
