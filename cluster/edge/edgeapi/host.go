package edgeapi

import (
	"context"
	"io"

	"github.com/ciaocloud/ciao/cluster"
)

// Placement asks one member to run some containers, all or none.
type Placement struct {
	// ID is a UUID that the asking member chose for this attempt at this host. A repeated
	// placement has the same ID.
	ID         string      `json:"id"`
	Containers []Container `json:"containers"`
}

// Refusal is a host's final answer to a placement: none of its containers runs there, or ever will.
type Refusal struct {
	Reason string `json:"reason"`
	// Invalid means that every member would refuse it.
	Invalid bool `json:"invalid,omitempty"`
}

func (r *Refusal) Error() string { return r.Reason }

// Stop asks a host to delete one container of a placement, whether or not it has seen the
// placement.
type Stop struct {
	Placement string `json:"placement"`
	Name      string `json:"name"`
	// DiscardData also deletes a container whose image declares a VOLUME.
	DiscardData bool `json:"discard_data,omitempty"`
}

// Offer is what a member gives to the edge.
type Offer struct {
	Total    cluster.Resources `json:"total"`
	Free     cluster.Resources `json:"free"`
	CPUClass CPUClass          `json:"cpu_class"`
}

// Host runs containers on one member for any member, itself included. asker is the authenticated id
// of the member that asks, which sees and stops only its own containers.
type Host interface {
	// Offer returns what the member offers now. Nothing is free while it cannot start containers.
	Offer(ctx context.Context) (Offer, error)
	// Place returns once the containers are recorded. It is idempotent. After an error that is not
	// a *Refusal the outcome is unknown, and the asker must repeat the call or stop the containers.
	Place(ctx context.Context, asker string, p Placement) error
	// Status returns the containers of a placement that exist. With wait, it returns when each is
	// active or has failed, or shortly before ctx ends.
	Status(ctx context.Context, asker, placement string, wait bool) ([]Status, error)
	// Stop returns once the container is gone and cannot be created by a late Place. It is
	// idempotent. cluster.ErrConflict means that the container has data and is unchanged.
	Stop(ctx context.Context, asker string, s Stop) error
	// Logs writes a container's output to out.
	Logs(ctx context.Context, asker, placement, name string, options LogOptions, out io.Writer) error
}
