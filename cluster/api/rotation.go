package api

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// AuthoritiesHeader lists the key identifiers of the cluster's CAs, the signing one first, in
// responses to a client certificate. Only clusters that have begun to replace a CA send it. A login
// with other CAs should be renewed.
const AuthoritiesHeader = "Ciao-Authorities"

// RotatePath takes a [RotateCA] from root on a controller's machine, and returns a [Rotation].
const RotatePath = PeerPath + "/rotation"

// RotateCA begins or advances the replacement of the CA. Without a certificate, it only
// asks for its state.
type RotateCA struct {
	Certificate []byte               `json:"certificate,omitempty"` // of the new CA, DER
	Code        cluster.RotationCode `json:"code,omitempty"`        // shows that the caller has its key
	Force       bool                 `json:"force,omitempty"`       // do not wait for logins
	Skip        []string             `json:"skip,omitempty"`        // disconnected nodes not to wait for
}

// Rotation is the state of the replacement of the CA. It is zero if none is in progress.
type Rotation struct {
	Certificate []byte               `json:"certificate,omitempty"`
	Step        cluster.RotationStep `json:"step,omitempty"`
	Compromised bool                 `json:"compromised,omitempty"`
	// Holder names a controller that has the new key; empty if all such machines are gone.
	Holder    string                     `json:"holder,omitempty"`
	Obstacles []cluster.RotationObstacle `json:"obstacles,omitempty"`
	// Logins describes the credentials that depend on the old CA, once nothing else is missing.
	Logins []string `json:"logins,omitempty"`
	// Rows counts the rows that this request has rewritten.
	Rows int `json:"rows,omitempty"`
	// Done is set when the old CA is gone. Skipped then names the nodes that must join again.
	Done    bool     `json:"done,omitempty"`
	Skipped []string `json:"skipped,omitempty"`
}

// NodeRotationPath takes a [RotationReport] from a node, and returns a [RotationOrder].
const NodeRotationPath = SelfPath + "/rotation"

// RotationReport is a machine's progress. Without a CA, it only asks for an order.
type RotationReport struct {
	CA      []byte               `json:"ca,omitempty"` // the certificate of the order that it answers
	Step    cluster.RotationStep `json:"step,omitempty"`
	Problem string               `json:"problem,omitempty"` // why it could not take Step
	// Recipient is a public key for RotationOrder.Keys.
	Recipient []byte `json:"recipient,omitempty"`
	// Proof authenticates Message with the machine's cluster.RotationCode, if it has one.
	Proof []byte `json:"proof,omitempty"`
}

// Message returns all fields except Proof.
func (r RotationReport) Message() []byte {
	return fmt.Appendf(nil, "report %x %q %q %x", r.CA, r.Step, r.Problem, r.Recipient)
}

// RotationOrder tells a machine which step to take. It is zero if no rotation is in progress.
type RotationOrder struct {
	Certificate []byte               `json:"certificate,omitempty"` // of the new CA, DER
	Compromised bool                 `json:"compromised,omitempty"`
	Step        cluster.RotationStep `json:"step,omitempty"` // zero while it is not this machine's turn
	// Keys are the CAs' private keys for a controller's machine, encrypted to the report's
	// Recipient.
	Keys []byte `json:"keys,omitempty"`
}
