package usecase

import (
	"context"
	"reflect"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// ChangeKind says what a Change is about: one of the constants, or the Kind of a noun.
type ChangeKind string

// Kinds of changes that are not a noun's, and that of instances.
const (
	ChangeInstance   ChangeKind = "instance"
	ChangeNode       ChangeKind = "node"
	ChangeCNCI       ChangeKind = "cnci"
	ChangeEvent      ChangeKind = "event"
	ChangeTenant     ChangeKind = "tenant"
	ChangePool       ChangeKind = "pool"
	ChangeToken      ChangeKind = "token"
	ChangeAudit      ChangeKind = "audit"      // only for watchers that name it
	ChangeController ChangeKind = "controller" // likewise
	ChangeProgress   ChangeKind = "progress"   // of a start; never stored
	ChangeResync     ChangeKind = "resync"     // changes were missed, or the watch begins: list again
)

// Change is one change that the watcher may see. A deleted thing has only its id. Watchers share
// what it points to, and must not modify that.
type Change struct {
	Kind     ChangeKind
	ID       string
	Deleted  bool
	Instance *cluster.Instance
	Node     *cluster.Node
	CNCI     *CNCI
	Event    *cluster.Event
	Progress *payload.Progress
	// Object is the resource of any other kind, as the use case that looks it up returns it.
	Object any
}

// source turns the commits of one table into the changes of one kind that a scope may see.
type source struct {
	kind    ChangeKind
	table   store.AnyTable
	changes func(c *Controller, commit store.Commit, scope string) []Change
}

// sources has at least one entry for each kind that is stored.
func sources() []source {
	all := []source{
		{ChangeInstance, state.Instances, (*Controller).instanceChanges},
		{ChangeCNCI, state.Instances, (*Controller).cnciChanges},
		{ChangeNode, state.Nodes, (*Controller).nodeChanges},
		clusterSource(ChangeTenant, state.Tenants, func(scope, id string) bool { return scope == id }),
		// the row of a pool changes with what any tenant takes from it
		clusterSource(ChangePool, state.Pools, nil),
		clusterSource(ChangeToken, state.Tokens, nil),
		clusterSource(ChangeController, state.Controllers, nil),
		{ChangeKind(state.Users.Any.Kind()), state.Users, (*Controller).userChanges},
	}
	for _, noun := range state.Nouns() {
		if noun != state.Instances.Any && noun != state.Users.Any {
			all = append(all, nounSource(noun))
		}
	}
	all = append(all,
		serviceSource(state.Instances.Table, func(i cluster.Instance) string { return i.Service }),
		serviceSource(state.ExternalIPs.Table, func(e cluster.ExternalIP) string { return e.Service }))
	all = append(all, ingressSources()...)
	return append(all, source{ChangeEvent, state.Events, (*Controller).eventChanges}, source{ChangeAudit, state.Audit, (*Controller).auditChanges})
}

// ChangeKinds lists the kinds that a watcher can ask for.
func ChangeKinds() (kinds []ChangeKind) {
	for _, s := range sources() {
		if !slices.Contains(kinds, s.kind) {
			kinds = append(kinds, s.kind)
		}
	}
	return append(kinds, ChangeProgress)
}

// Watch sends the changes of some kinds (none: all) that a scope may see, until ctx ends or the
// store closes; then it closes the channel. It begins with a resync, and sends another one if
// changes were missed. The reader then lists everything again, and may see changes after it that
// the list had already.
func (c *Controller) Watch(ctx context.Context, scope string, kinds ...ChangeKind) <-chan Change {
	wanted := func(kind ChangeKind) bool {
		return len(kinds) == 0 && !slices.Contains([]ChangeKind{ChangeAudit, ChangeRoute, ChangeIngress, ChangeController}, kind) ||
			slices.Contains(kinds, kind)
	}
	chosen := slices.DeleteFunc(sources(), func(s source) bool { return !wanted(s.kind) })
	options := store.WatchOptions{Owners: state.Owners(scope)}
	for _, s := range chosen {
		options.Tables = append(options.Tables, s.table.Untyped().Name())
	}
	var progress <-chan Change
	cancel := func() {}
	if wanted(ChangeProgress) {
		progress, cancel = c.progress.subscribe(scope)
	}
	var shared <-chan store.Commit
	if scope != Operator && (wanted(ChangeRoute) || wanted(ChangeIngress)) {
		shared = c.store.Watch(ctx, store.WatchOptions{Tables: ingressTables()})
		<-shared // its first resync; the other watch begins later, and sends one too
	}
	commits := c.store.Watch(ctx, options)
	out := make(chan Change, 64)
	go func() {
		defer close(out)
		defer cancel()
		for {
			var changes []Change
			select {
			case commit, ok := <-commits:
				if !ok {
					return
				}
				changes = c.changesOf(commit, scope, chosen)
			case commit, ok := <-shared:
				if !ok {
					return
				}
				changes = c.changesOf(commit, scope, chosen)
			case change := <-progress:
				changes = []Change{change}
			case <-ctx.Done():
				return
			}
			for _, change := range changes {
				select {
				case out <- change:
				case <-ctx.Done():
					return
				}
			}
		}
	}()
	return out
}

// changesOf are the changes of one transaction that a scope may see.
func (c *Controller) changesOf(commit store.Commit, scope string, chosen []source) (changes []Change) {
	if commit.Resync {
		return []Change{{Kind: ChangeResync}}
	}
	for _, s := range chosen {
		for _, change := range s.changes(c, commit, scope) {
			change.Kind = s.kind
			changes = append(changes, change)
		}
	}
	return changes
}

func nounSource(noun *state.AnyOwned) source {
	return source{ChangeKind(noun.Kind()), noun, func(c *Controller, commit store.Commit, scope string) (changes []Change) {
		for seen := range noun.Seen(commit, scope) {
			changes = append(changes, Change{ID: seen.ID, Deleted: seen.Row == nil, Object: c.described(seen.Row)})
		}
		return changes
	}}
}

// described adds to a row what its noun's use cases add.
func (c *Controller) described(row any) any {
	switch row := row.(type) {
	case cluster.Image:
		return c.progressOf(row)
	case cluster.ExternalIP:
		return describeExternalIP(c.store.Latest(), row)
	}
	return row
}

// clusterSource is that of a table which no tenant owns. Only the operator sees its rows, unless
// sees allows a tenant one.
func clusterSource[T any](kind ChangeKind, table *store.Table[T], sees func(scope, key string) bool) source {
	return source{kind, table, func(_ *Controller, commit store.Commit, scope string) (changes []Change) {
		for row := range table.Changes(commit) {
			if scope != Operator && (sees == nil || !sees(scope, row.Key)) {
				continue
			}
			change := Change{ID: row.Key, Deleted: row.Deleted}
			if !row.Deleted {
				change.Object = row.New
			}
			changes = append(changes, change)
		}
		return changes
	}}
}

func (c *Controller) instanceChanges(commit store.Commit, scope string) (changes []Change) {
	sees := func(i *cluster.Instance) bool {
		return !i.IsCNCI() && (scope == Operator || scope == i.Tenant)
	}
	for before, after := range state.Instances.PeekChanges(commit) {
		switch {
		case after != nil && sees(after):
			changes = append(changes, Change{ID: after.ID, Instance: after})
		case after == nil && sees(before):
			changes = append(changes, Change{ID: before.ID, Deleted: true})
		}
	}
	return changes
}

// userChanges include the cluster's users that have a role in the scope, and hide changes of their
// roles elsewhere.
func (c *Controller) userChanges(commit store.Commit, scope string) (changes []Change) {
	for row := range state.Users.Changes(commit) {
		before, saw := row.Old.SeenBy(scope)
		switch after, sees := row.New.SeenBy(scope); {
		case sees && !reflect.DeepEqual(before, after):
			changes = append(changes, Change{ID: row.Key, Object: after})
		case saw && !sees:
			changes = append(changes, Change{ID: row.Key, Deleted: true})
		}
	}
	return changes
}

func (c *Controller) cnciChanges(commit store.Commit, scope string) (changes []Change) {
	r := c.store.Latest()
	sees := func(i cluster.Instance) bool { return i.IsCNCI() && (scope == Operator || scope == i.Tenant) }
	for row := range state.Instances.Changes(commit) {
		if !sees(row.Old) && !sees(row.New) {
			continue
		}
		change := Change{ID: row.Key, Deleted: row.Deleted}
		if subnet, err := state.Subnets.Get(r, row.New.Subnet); err == nil {
			change.CNCI = new(describeCNCI(r, row.New, subnet))
		}
		changes = append(changes, change)
	}
	return changes
}

// nodeChanges always have a Node, which is empty after a deletion: released watchers rely on it.
func (c *Controller) nodeChanges(commit store.Commit, scope string) (changes []Change) {
	if scope != Operator {
		return nil
	}
	for row := range state.Nodes.Changes(commit) {
		node := c.counted(c.store.Latest(), row.New)
		changes = append(changes, Change{ID: row.Key, Deleted: row.Deleted, Node: &node})
	}
	return changes
}

func (c *Controller) eventChanges(commit store.Commit, scope string) (changes []Change) {
	for row := range state.Events.Changes(commit) {
		if row.Created && (scope == Operator || scope == row.New.Tenant) {
			for event := range row.New.All {
				changes = append(changes, Change{ID: event.ID, Event: &event})
			}
		}
	}
	return changes
}

// auditChanges has only the id of the newest record that a commit adds.
func (c *Controller) auditChanges(commit store.Commit, scope string) (changes []Change) {
	for row := range state.Audit.Changes(commit) {
		if row.Created && (scope == Operator || scope == row.New.Tenant) {
			changes = []Change{{ID: row.Key}}
		}
	}
	return changes
}
