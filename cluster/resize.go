package cluster

import "fmt"

// Size is the part of an instance's requirements that can change after its creation.
type Size struct {
	Resources
	Limits Limits `json:"limits,omitzero"`
}

// Size returns the amounts of the requirements.
func (r Requirements) Size() Size { return Size{r.Resources(), r.Limits} }

// WithSize returns the requirements with other amounts.
func (r Requirements) WithSize(s Size) Requirements {
	r.VCPUs, r.MemoryMiB, r.DiskMiB, r.Limits = s.CPU, s.MemoryMiB, s.DiskMiB, s.Limits
	return r
}

// Resize is the status of an instance's last resize, while that is unfinished. The instance's Spec
// has the new size. Copies of a row share the pointer, so never modify a Resize in place.
type Resize struct {
	// the previous size, until the node has answered; a refusal restores it
	From Size `json:"from,omitzero"`
	// the CPU and memory that a VM still runs with, if they differ from its Spec
	Running Resources `json:"running,omitzero"`
	// the instance's generation when the node last answered
	Generation uint64 `json:"generation,omitempty"`
	Reason     string `json:"reason,omitempty"` // why it is pending, or else why it was refused
}

// Pending reports whether the node has yet to answer. r may be nil.
func (r *Resize) Pending() bool { return r != nil && r.From != Size{} }

// Max returns the larger of each amount.
func (r Resources) Max(o Resources) Resources {
	return Resources{CPU: max(r.CPU, o.CPU), MemoryMiB: max(r.MemoryMiB, o.MemoryMiB), DiskMiB: max(r.DiskMiB, o.DiskMiB)}
}

// CheckGrowth returns ErrNoCapacity if an amount exceeds both the instance's current reservation
// and the capacity that other instances leave on its node.
func (r Resources) CheckGrowth(has, room Resources) error {
	var most string
	switch allowed := has.Max(room); {
	case r.MemoryMiB > allowed.MemoryMiB:
		most = fmt.Sprintf("%d MiB of memory", allowed.MemoryMiB)
	case r.CPU > allowed.CPU:
		most = fmt.Sprintf("%s vCPUs", allowed.CPU)
	case r.DiskMiB > allowed.DiskMiB:
		most = fmt.Sprintf("%d MiB of disk", allowed.DiskMiB)
	default:
		return nil
	}
	return fmt.Errorf("%w: its node has room for at most %s; ask for less, delete other instances on that node, "+
		"or create a larger instance, which can go to another node", ErrNoCapacity, most)
}

// ValidateSize checks only those rules of Validate that a resize can break.
func (s WorkloadSpec) ValidateSize() error {
	var problems Problems
	s.Requirements.validate(&problems)
	s.validateShm(&problems)
	s.validateTmpfs(&problems)
	if s.Kind == KindVM {
		s.validateVM(&problems)
	}
	return problems.Err()
}
