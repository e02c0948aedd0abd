// Package grant creates, changes and deletes grants of the nodes' directories and devices. The
// rules for their use are in package state.
package grant

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Create stores a grant that its nodes have checked.
func Create(tx store.Tx, g cluster.Grant) error {
	if err := cmp.Or(CheckName(tx, g), checkRepositories(tx, g), checkOverlaps(tx, g, g.Nodes)); err != nil {
		return err
	}
	if err := state.Grants.Add(tx, g); err != nil {
		return err
	}
	return errors.Join(state.SerializeAddresses(tx, g.ID), tell(tx, g, "GrantCreated", "of %q was created on %s", g.Source(), nodeNames(tx, g.Nodes)))
}

// CheckName refuses a new grant whose name is taken.
func CheckName(r store.Reader, g cluster.Grant) error {
	if _, taken := state.GrantNamed(r, g.Tenant, g.Name); taken {
		return cluster.NameTaken("grant", g.Name, "choose another name, or add a node to it with "+state.AddNodeCommand(r, g.Tenant, g.Name))
	}
	return nil
}

// Change is a change of a grant's nodes.
type Change struct {
	Add    []cluster.GrantNode // they replace earlier checks by the same nodes
	Remove []string            // ids
	Shared bool
	Force  bool // record the present mount even if the earlier disk is missing
}

// Update changes the nodes of a grant that the transaction has read.
func Update(tx store.Tx, g *cluster.Grant, change Change) error {
	old := *g
	for _, node := range change.Remove {
		if err := checkRemoval(tx, old, node); err != nil {
			return err
		}
	}
	g.Shared = g.Shared || change.Shared
	g.Nodes = slices.DeleteFunc(state.NodesOfGrant(tx, old), func(n cluster.GrantNode) bool {
		return slices.Contains(change.Remove, n.Node) || slices.ContainsFunc(change.Add, func(added cluster.GrantNode) bool { return added.Node == n.Node })
	})
	var fresh []cluster.GrantNode // an overlap that exists already has been allowed
	for _, n := range change.Add {
		was, known := old.On(n.Node)
		if !known || was.Identity != n.Identity {
			fresh = append(fresh, n)
		}
		if known && !change.Force && leftItsDisk(was, n) {
			return state.Conflictf("on node %s, the disk that held it is not mounted at %q; mount it, or if the files have moved on purpose, use `ciao update grant` with --force",
				nodeNames(tx, []cluster.GrantNode{n}), was.MountPoint)
		}
		g.Nodes = append(g.Nodes, n)
	}
	switch {
	case len(g.Nodes) == 0:
		return state.Conflictf("it would have no node left; add another one too, or delete the grant")
	case len(g.Nodes) > cluster.MaxGrantNodes:
		return state.Conflictf("a grant has at most %d nodes; create another one for the rest", cluster.MaxGrantNodes)
	}
	if err := cmp.Or(checkOverlaps(tx, *g, fresh), state.Grants.Update(tx, *g)); err != nil {
		return err
	}
	return errors.Join(state.SerializeAddresses(tx, g.ID), tell(tx, *g, "GrantChanged", "is now on %s", nodeNames(tx, g.Nodes)))
}

// leftItsDisk reports whether a node's new check has found what lies beneath a missing disk.
func leftItsDisk(was, now cluster.GrantNode) bool {
	return len(now.MountPoint) < len(was.MountPoint) || now.MountPoint == was.MountPoint && now.MountRoot != was.MountRoot
}

func checkRemoval(r store.Reader, g cluster.Grant, node string) error {
	if _, has := g.On(node); !has {
		return state.Conflictf("it is not on node %s; `ciao show grant` lists its nodes", node)
	}
	var users []User
	var group []cluster.Instance
	for i := range instancesOf(r, g) {
		if m, moving := state.MoveOf(r, i.ID); i.Node == node || moving && m.To == node {
			users, group = append(users, User{"instance", i.Name}), append(group, i)
		}
	}
	if why := state.WhyGrantsKeep(r, group, node); why != "" {
		return state.Conflictf("on node %s, it is used by %s, and a move is not possible yet: %s", node, list(users), why)
	}
	if len(users) > 0 {
		return state.Conflictf("on node %s, it is used by %s; first move them to another of its nodes with `ciao move`", node, list(users))
	}
	return nil
}

// Waiting returns the ids of the instances on a node whose start waits for a grant, which may be
// this one.
func Waiting(r store.Reader, g cluster.Grant, node string) (ids []string) {
	for i := range instancesOf(r, g) {
		if i.Node == node && state.AwaitsGrant(i) {
			ids = append(ids, i.ID)
		}
	}
	return ids
}

// Retry gives a waiting instance a new start, because only a start command tells its node of a new
// mount point. An instance that runs at most once never gets a second one.
func Retry(tx store.Tx, id string) error {
	i, err := state.Instances.Get(tx, id)
	if _, moving := state.MoveOf(tx, id); err != nil || moving || !state.AwaitsGrant(i) || i.Spec.OnExit == cluster.RunOnce {
		return nil
	}
	i.Generation++
	return state.Instances.Put(tx, i)
}

// Delete deletes a grant that nothing uses. No node is told, and no file changes.
func Delete(tx store.Tx, g *cluster.Grant) error {
	if users := Users(tx, *g); len(users) > 0 {
		return cluster.Wrap(state.Conflictf("it is used by %s; remove it from their workloads, or delete them first", list(users)), "grant %q", g.Name)
	}
	return errors.Join(state.Grants.Remove(tx, *g), state.SerializeTenant(tx, g.Tenant), tell(tx, *g, "GrantDeleted", "was deleted"))
}

func tell(tx store.Tx, g cluster.Grant, reason, format string, arguments ...any) error {
	message := state.Clip("Grant " + g.Name + " " + fmt.Sprintf(format, arguments...) + ".")
	return state.PutEvent(tx, cluster.Event{Severity: cluster.Info, Tenant: g.Tenant, Reason: reason, Message: message})
}

func nodeNames(r store.Reader, nodes []cluster.GrantNode) string {
	if len(nodes) > maxListed {
		return fmt.Sprintf("%d nodes", len(nodes))
	}
	var names []string
	for _, one := range nodes {
		n, _ := state.Nodes.Get(r, one.Node)
		names = append(names, cmp.Or(n.Hostname, one.Node))
	}
	return strings.Join(names, ", ")
}
