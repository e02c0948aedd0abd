package cluster

import (
	"cmp"
	"slices"
)

// Architecture is a family of processors, named as in Go and in OCI images.
type Architecture string

// Architectures of nodes and images.
const (
	AMD64 Architecture = "amd64"
	ARM64 Architecture = "arm64"
	// AnyArchitecture describes an image that has a variant for each architecture, or no programs.
	AnyArchitecture Architecture = "any"
)

// CauseArchitecture means that an image does not exist for a node's architecture.
const CauseArchitecture Cause = "architecture"

// Architectures lists those that nodes can have.
func Architectures() []Architecture { return []Architecture{AMD64, ARM64} }

// OrDefault returns AMD64 in place of an empty architecture. Releases that recorded none supported
// no other.
func (a Architecture) OrDefault() Architecture { return cmp.Or(a, AMD64) }

// Specific reports whether a names one architecture.
func (a Architecture) Specific() bool { return a != "" && a != AnyArchitecture }

// Allows reports whether something that needs a can run on a node of the given architecture.
func (a Architecture) Allows(node Architecture) bool { return !a.Specific() || a == node.OrDefault() }

// Check adds a problem unless a is empty or one of [Architectures].
func (a Architecture) Check(field string, problems *Problems) {
	problems.AddIf(a != "" && !slices.Contains(Architectures(), a), field,
		"%.40q is not a supported architecture; use amd64 (x86-64) or arm64 (aarch64), or omit it", a)
}
