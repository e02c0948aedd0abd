package api

import "net/netip"

// Self is a node as its own machine sees it.
type Self struct {
	Node
	// the user data that would be lost with the node, for people; nil from an older controller
	LocalData []string `json:"local_data"`
	// Membership explains why the machine's controller is still a member of a replicated store; it
	// is empty otherwise. A leaving machine keeps its daemons running until it is empty.
	Membership string `json:"membership,omitempty"`
}

// SelfPath is where a machine with the certificate of a node asks how the cluster sees it (GET, the
// answer is a [Self]), and leaves the cluster (DELETE, repeated until the answer has no content).
// With with_data=true, DELETE first moves the node's data; retry=true repeats failed moves at once.
const SelfPath = Version + "/self"

// WitnessPath is where a node asks for a Witness.
const WitnessPath = SelfPath + "/witness"

// Witness is a machine that answers through its tunnels now, unless the network is at fault.
type Witness struct {
	Address netip.Addr `json:"address,omitzero"` // missing if there is none
}
