package ssntp

import (
	"fmt"
	"slices"
)

// Rule says who may send an operand to whom.
type Rule struct {
	Operand Operand
	Name    string
	From    Role // roles that may send it
	To      Role // roles that may receive it
	// Multicast: without a destination the frame goes to every connected peer with a role of To,
	// and to the hub if To includes the hub's role. Other operands need a destination, unless only
	// the hub can receive them.
	Multicast bool
	// Droppable: a later frame of the same source replaces one that still waits.
	Droppable bool
}

const (
	nodes    = RoleAgent | RoleNetAgent
	hubs     = RoleScheduler | RoleServer
	everyone = allRoles
)

// rules is the authority table. A test compares docs/develop/ssntp.md with it.
var rules = []Rule{
	{Operand: Place, Name: "Place", From: RoleController, To: RoleScheduler, Multicast: true},
	{Operand: Start, Name: "Start", From: RoleController, To: nodes},
	{Operand: Stop, Name: "Stop", From: RoleController, To: nodes},
	{Operand: Delete, Name: "Delete", From: RoleController, To: nodes},
	{Operand: Evacuate, Name: "Evacuate", From: RoleController, To: nodes},
	{Operand: Restore, Name: "Restore", From: RoleController, To: nodes},
	{Operand: Configure, Name: "Configure", From: RoleController, To: nodes | RoleCNCIAgent},
	{Operand: Certificate, Name: "Certificate", From: RoleController, To: nodes},
	{Operand: RequestInventory, Name: "RequestInventory", From: RoleController, To: nodes},
	{Operand: OpenStream, Name: "OpenStream", From: RoleController, To: nodes},
	{Operand: Revoke, Name: "Revoke", From: RoleController, To: RoleScheduler | nodes, Multicast: true},
	{Operand: Volume, Name: "Volume", From: RoleController, To: nodes},
	{Operand: Explain, Name: "Explain", From: RoleController, To: RoleScheduler, Multicast: true},

	{Operand: Ready, Name: "Ready", From: nodes, To: RoleScheduler | RoleController, Multicast: true},
	{Operand: Full, Name: "Full", From: nodes, To: RoleScheduler | RoleController, Multicast: true},
	{Operand: Maintenance, Name: "Maintenance", From: nodes, To: RoleScheduler | RoleController, Multicast: true},

	{Operand: NodeConnected, Name: "NodeConnected", From: RoleScheduler, To: RoleController, Multicast: true},
	{Operand: NodeDisconnected, Name: "NodeDisconnected", From: RoleScheduler, To: RoleController, Multicast: true},
	{Operand: Inventory, Name: "Inventory", From: nodes, To: RoleScheduler | RoleController, Multicast: true},
	{Operand: InstanceState, Name: "InstanceState", From: nodes, To: RoleScheduler | RoleController, Multicast: true},
	{Operand: Progress, Name: "Progress", From: nodes, To: RoleController, Multicast: true},
	{Operand: Statistics, Name: "Statistics", From: nodes, To: RoleScheduler | RoleController, Multicast: true, Droppable: true},
	{Operand: Placed, Name: "Placed", From: RoleScheduler, To: RoleController, Multicast: true},
	{Operand: ConcentratorState, Name: "ConcentratorState", From: RoleCNCIAgent, To: RoleController, Multicast: true},
	{Operand: CertificateRequest, Name: "CertificateRequest", From: nodes, To: RoleController, Multicast: true},
	{Operand: TraceReport, Name: "TraceReport", From: nodes, To: RoleController, Multicast: true},
	{Operand: RequestPaths, Name: "RequestPaths", From: nodes, To: RoleController, Multicast: true},
	{Operand: VolumeState, Name: "VolumeState", From: nodes, To: RoleController, Multicast: true},
	{Operand: Explained, Name: "Explained", From: RoleScheduler, To: RoleController},

	{Operand: Undeliverable, Name: "Undeliverable", From: hubs, To: everyone},
	{Operand: InvalidFrame, Name: "InvalidFrame", From: hubs, To: everyone},
	{Operand: NotAuthorized, Name: "NotAuthorized", From: hubs, To: everyone},
	{Operand: PlacementFailure, Name: "PlacementFailure", From: RoleScheduler, To: RoleController, Multicast: true},
}

// Rules returns a copy of the authority table, ordered by operand.
func Rules() []Rule { return slices.Clone(rules) }

// ruleIndex finds the rule of a known operand without a map: [kind][number].
var ruleIndex = func() (index [KindControl][16]*Rule) {
	for i := range rules {
		r := &rules[i]
		index[r.Operand.Kind()][r.Operand.Number()] = r
	}
	return index
}()

// RuleOf returns the rule of an operand; false if the operand is unknown.
func RuleOf(o Operand) (Rule, bool) {
	if rule := ruleOf(o); rule != nil {
		return *rule, true
	}
	return Rule{}, false
}

func ruleOf(o Operand) *Rule {
	if int(o.Kind()) >= len(ruleIndex) || o.Number() >= 16 {
		return nil
	}
	return ruleIndex[o.Kind()][o.Number()]
}

// sendable returns the rule of a frame, or why a process with these roles cannot send it.
func (f *Frame) sendable(from Role, payloadLimit int) (*Rule, error) {
	rule := ruleOf(f.Operand)
	switch {
	case rule == nil:
		return nil, fmt.Errorf("%w: unknown operand %v", ErrInvalidFrame, f.Operand)
	case rule.From&from == 0:
		return nil, fmt.Errorf("%w: %v may not send %v", ErrNotAuthorized, from, f.Operand)
	case f.Destination.IsZero() && !rule.Multicast:
		return nil, fmt.Errorf("%w: %v needs a destination", ErrInvalidFrame, f.Operand)
	case len(f.Payload) > payloadLimit:
		return nil, fmt.Errorf("%w: %v of %d bytes, the limit is %d", ErrTooLarge, f.Operand, len(f.Payload), payloadLimit)
	}
	return rule, nil
}
