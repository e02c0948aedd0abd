package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Log describes what one instance has printed on one node.
type Log struct {
	ID         string `json:"id" doc:"stays the same after the instance has left the node"`
	Name       string `json:"name" doc:"name of the instance"`
	Instance   string `json:"instance" doc:"id of the instance"`
	Node       string `json:"node" doc:"id of the node that has the text"`
	Tenant     string `json:"tenant" doc:"id of its owner"`
	TenantName string `json:"tenant_name"`
	Project    string `json:"project,omitempty" doc:"name of the instance's project"`
	Service    string `json:"service,omitempty" doc:"name of the instance's service"`
	Job        string `json:"job,omitempty" doc:"name of the instance's job"`

	Ended time.Time `json:"ended,omitzero" doc:"when the instance was deleted or left the node; only the end of such a log is kept, for a day"`

	State      cluster.State `json:"state,omitempty" doc:"the instance's state, unless the log has ended"`
	Generation uint64        `json:"generation,omitempty" doc:"the instance's number of starts"`
	Restarts   int           `json:"restarts,omitempty" doc:"the instance's automatic restarts since its last start"`
}
