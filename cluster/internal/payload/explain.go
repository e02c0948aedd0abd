package payload

import "github.com/ciaocloud/ciao/cluster"

// Explain asks where instances would be placed, and why (controller → scheduler). Explained answers
// it. It reserves nothing and changes nothing.
type Explain struct {
	ID uint64 `cbor:"1,keyasint"` // repeated in the answer
	// Each question is answered as if the instances of the earlier ones had been placed.
	Questions []Question `cbor:"2,keyasint"`
}

// Question is about instances with the same needs.
type Question struct {
	Request PlacementRequest `cbor:"1,keyasint"`
	Count   int              `cbor:"2,keyasint"`
	// The node that has the instance. With it, nothing is placed: the answer compares that node
	// with all others.
	On string `cbor:"3,keyasint,omitempty"`
}

// Explained answers an Explain (scheduler → controller).
type Explained struct {
	ID      uint64   `cbor:"1,keyasint"`
	Answers []Answer `cbor:"2,keyasint"` // one for each question
}

// Answer says what would happen to the instances of a Question.
type Answer struct {
	Policy cluster.PlacementPolicy `cbor:"1,keyasint"`
	// the Decision.Explanation of the first instance
	Explanation string `cbor:"2,keyasint,omitempty"`
	// where instances would go, in order of first use
	Nodes []NodeCount `cbor:"3,keyasint,omitempty"`
	// the PlacementFailure.Reason of the first instance without a node
	Refusal   string `cbor:"4,keyasint,omitempty"`
	Permanent bool   `cbor:"5,keyasint,omitempty"`
	// the nodes that were filtered out for that instance, or else for the first one
	Skipped []Skipped `cbor:"6,keyasint,omitempty"`
	// the nodes that were compared for the first instance, best first
	Compared []NodeShare `cbor:"7,keyasint,omitempty"`
}

// NodeCount is the number of instances that a node would get.
type NodeCount struct {
	Node      string `cbor:"1,keyasint"`
	Instances int    `cbor:"2,keyasint"`
}

// Skipped counts the nodes that one filter refused.
type Skipped struct {
	Filter      string `cbor:"1,keyasint"`
	Nodes       int    `cbor:"2,keyasint"`
	Description string `cbor:"3,keyasint"` // follows the number in a sentence
}

// NodeShare says how full a node is with the instance on it.
type NodeShare struct {
	Node  string  `cbor:"1,keyasint"`
	Share float64 `cbor:"2,keyasint"` // of its scarcest resource, from 0 to 1
	// e-pvm: the marginal cost, or -1 if the node has no recent sample
	Cost float64 `cbor:"3,keyasint,omitempty"`
}
