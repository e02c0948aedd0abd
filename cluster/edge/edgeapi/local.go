package edgeapi

import "context"

// Hosted is a container that a member runs for another member, or for itself.
type Hosted struct {
	Asker     string
	Placement string
	Status
}

// LocalHost is a member's own Host, which can also list what it runs for all askers.
type LocalHost interface {
	Host
	// Hosted returns all containers that exist on this member.
	Hosted(ctx context.Context) ([]Hosted, error)
}
