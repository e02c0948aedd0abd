package api

import "github.com/ciaocloud/ciao/cluster"

// Encryption says whether tenants' traffic between nodes is encrypted.
type Encryption struct {
	State     cluster.Encryption           `json:"state" doc:"off, preparing, sending or on; nodes send no clear text once it is on"`
	Obstacles []cluster.EncryptionObstacle `json:"obstacles" nullable:"false" doc:"the nodes that have not reached that state; those that need an operator come first"`
	Exposed   []string                     `json:"exposed" nullable:"false" doc:"names of the nodes that have public addresses and no encryption, unless an operator has declined it"`
}

// EncryptionOff is the Encryption.State of a cluster that sends clear text.
const EncryptionOff cluster.Encryption = "off"

// UpdateEncryption turns encryption on, or declines it.
type UpdateEncryption struct {
	Enabled bool `json:"enabled" doc:"false cancels the state preparing, and ends the warning about public addresses; it is refused in later states"`
}
