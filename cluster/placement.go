package cluster

import (
	"fmt"
	"slices"
)

// PlacementPolicy is how the scheduler chooses among the nodes that can take an instance.
type PlacementPolicy string

// The placement policies.
const (
	PlaceFirstFit   PlacementPolicy = "first-fit"   // the most recently used node, until it is full
	PlaceRoundRobin PlacementPolicy = "round-robin" // each node in turn
	PlaceSpread     PlacementPolicy = "spread"      // the least used node
	PlacePack       PlacementPolicy = "pack"        // the fullest node
	PlaceEPVM       PlacementPolicy = "e-pvm"       // the node with the lowest marginal cost
)

// PlacementChoices lists the policies for messages and help.
const PlacementChoices = "first-fit, round-robin, spread, pack or e-pvm"

// PlacementPolicies returns all policies.
func PlacementPolicies() []PlacementPolicy {
	return []PlacementPolicy{PlaceFirstFit, PlaceRoundRobin, PlaceSpread, PlacePack, PlaceEPVM}
}

// Problem says why p is not a policy; it is empty if p is one.
func (p PlacementPolicy) Problem() string {
	if slices.Contains(PlacementPolicies(), p) {
		return ""
	}
	return fmt.Sprintf("%.64q is not a placement policy; use %s", p, PlacementChoices)
}
