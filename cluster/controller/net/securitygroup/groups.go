// Package securitygroup has the use cases of security groups: it stores and deletes them, changes
// their members, and explains their verdicts. The reconciler and the nodes enforce them.
//
// A group with members cannot be deleted, so a deletion never exposes an instance. A rule may name
// a group that does not exist, and then matches nobody. After an error, the caller must abort the
// transaction.
package securitygroup

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Change says what Put did.
type Change struct {
	Old, New cluster.SecurityGroup // Old is zero if the group was created
	Fields   []string              // that differ; none if nothing has changed
}

// Created reports whether the group is new.
func (c Change) Created() bool { return c.Old.ID == "" }

// Rules lists the rules that the group has lost (-) and gained (+).
func (c Change) Rules() (lines []string) {
	before, after := ruleLines(c.Old), ruleLines(c.New)
	for _, line := range before {
		if !slices.Contains(after, line) {
			lines = append(lines, "-"+line)
		}
	}
	for _, line := range after {
		if !slices.Contains(before, line) {
			lines = append(lines, "+"+line)
		}
	}
	return lines
}

func ruleLines(g cluster.SecurityGroup) (lines []string) {
	if g.Inbound.None {
		lines = append(lines, "inbound: none")
	}
	for _, rule := range slices.Concat(g.Inbound.Allow, g.Outbound.Allow) {
		lines = append(lines, rule.String())
	}
	if g.Outbound.None {
		lines = append(lines, "outbound: none")
	}
	return lines
}

// Put creates a group, or updates the project and rules of the tenant's group with that name.
func Put(tx store.Tx, wanted cluster.SecurityGroup) (Change, error) {
	if err := wanted.Validate(); err != nil {
		return Change{}, err
	}
	now := time.Now().UTC()
	old, err := state.SecurityGroups.Find(tx, wanted.Tenant, wanted.Name)
	if errors.Is(err, cluster.ErrNotFound) {
		wanted.ID, wanted.Created, wanted.Changed = uuid.NewString(), now, now
		return Change{New: wanted}, cmp.Or(state.SecurityGroups.Add(tx, wanted), event(tx, wanted, "SecurityGroupCreated", "was created"))
	}
	if err != nil {
		return Change{}, err
	}
	wanted.ID, wanted.Created, wanted.Changed = old.ID, old.Created, old.Changed
	change := Change{Old: old, New: wanted, Fields: state.Differences(old, wanted)}
	if len(change.Fields) == 0 {
		return change, nil
	}
	change.New.Changed = now
	return change, cmp.Or(state.SecurityGroups.Update(tx, change.New), event(tx, wanted, "SecurityGroupChanged", "was changed"))
}

// Delete deletes a group. ErrConflict: it is in use.
func Delete(tx store.Tx, g cluster.SecurityGroup) error {
	if err := checkUnused(g, users(tx, g)); err != nil {
		return err
	}
	// SerializeTenant conflicts with the admission of a new member.
	return errors.Join(state.SerializeTenant(tx, g.Tenant), state.SecurityGroups.Remove(tx, g), event(tx, g, "SecurityGroupDeleted", "was deleted"))
}

// Prune deletes groups in a plan's trial transaction, where the instances of updated services still
// have their old groups. It returns the deleted groups in an order in which Delete will accept
// them, and an error for each group that it keeps. It leaves generated groups to Compose, because a
// manifest of the same name does not declare them.
func Prune(tx store.Tx, groups []cluster.SecurityGroup) (deleted []cluster.SecurityGroup, kept []error, err error) {
	groups = slices.DeleteFunc(slices.Clone(groups), generated)
	for before := -1; before < len(deleted); { // one deletion may free another group
		before, kept = len(deleted), nil
		var left []cluster.SecurityGroup
		for _, g := range groups {
			if refusal := checkUnused(g, lasting(users(tx, g))); refusal != nil {
				left, kept = append(left, g), append(kept, refusal)
				continue
			}
			if err := state.SecurityGroups.Remove(tx, g); err != nil {
				return nil, nil, err
			}
			deleted = append(deleted, g)
		}
		groups = left
	}
	return deleted, kept, nil
}

// generated reports whether Compose has made a group for a project's internal networks.
func generated(g cluster.SecurityGroup) bool {
	return g.Project != "" && strings.HasPrefix(g.Name, g.Project+"--")
}

func event(tx store.Tx, g cluster.SecurityGroup, reason, what string) error {
	return state.PutEvent(tx, cluster.Event{Severity: cluster.Info, Tenant: g.Tenant, Reason: reason, Message: "Security group " + g.Name + " " + what + "."})
}

// groupsOf returns a tenant's groups by name. In a transaction, it does not guard against
// concurrent changes to them.
func groupsOf(r store.Reader, tenant string) map[string]cluster.SecurityGroup {
	groups := map[string]cluster.SecurityGroup{}
	for g := range state.SecurityGroups.By(r, state.ByTenant, tenant) {
		groups[g.Name] = g
	}
	return groups
}

// peersOf lists the groups that a group's rules name.
func peersOf(g cluster.SecurityGroup) (names []string) {
	for _, rule := range slices.Concat(g.Inbound.Allow, g.Outbound.Allow) {
		if name, ok := rule.Group(); ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
