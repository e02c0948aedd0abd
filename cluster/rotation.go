package cluster

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"slices"
)

// RotationStep is how far a cluster or a machine has come in replacing the CA. The zero value is
// before the first step. The cluster takes a step only when every machine has taken the previous
// one, so all daemons accept each other throughout.
type RotationStep string

// The steps of a rotation, in order.
const (
	RotationTrusting RotationStep = "trusting" // machines trust the new CA too, and controllers get its key
	RotationSigning  RotationStep = "signing"  // controllers sign and encrypt with that key
	RotationRenewing RotationStep = "renewing" // nodes, CNCIs and logins get new certificates
	RotationServing  RotationStep = "serving"  // the API presents a certificate of the new CA
	RotationRetiring RotationStep = "retiring" // machines drop the old CA
)

var rotationSteps = []RotationStep{"", RotationTrusting, RotationSigning, RotationRenewing, RotationServing, RotationRetiring}

// Reached reports whether s is the given step or a later one.
func (s RotationStep) Reached(step RotationStep) bool {
	return slices.Index(rotationSteps, s) >= slices.Index(rotationSteps, step)
}

// Next returns the following step, or zero after the last.
func (s RotationStep) Next() RotationStep {
	return rotationSteps[(slices.Index(rotationSteps, s)+1)%len(rotationSteps)]
}

// RotationCode is the secret with which an operator confirms one machine after a theft. It reaches
// the machine by hand, because a thief can forge any certificate of the old CA.
type RotationCode string

// NewRotationCode derives the code of a node from the new CA's key. That for an empty id
// authorizes `ciao rotate ca` itself.
func NewRotationCode(derive func(purpose string) ([]byte, error), node string) (RotationCode, error) {
	key, err := derive("ciao rotation code 1 " + node)
	if err != nil {
		return "", err
	}
	return RotationCode(base32.StdEncoding.EncodeToString(key[:20])), nil
}

// Prove returns an HMAC of a message; nil for an empty code.
func (c RotationCode) Prove(message []byte) []byte {
	if c == "" {
		return nil
	}
	mac := hmac.New(sha256.New, []byte(c))
	mac.Write(message)
	return mac.Sum(nil)
}

// Proves reports whether proof is the result of Prove.
func (c RotationCode) Proves(message, proof []byte) bool {
	return c != "" && hmac.Equal(c.Prove(message), proof)
}

// RotationObstacle is a machine that has not completed the present step of a rotation.
type RotationObstacle struct {
	Node   string `json:"node"`
	Name   string `json:"name"`
	Reason string `json:"reason"` // with the remedy, if it needs one
	// Unconfirmed means that it waits for its RotationCode.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}
