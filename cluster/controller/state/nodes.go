package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// ShortHost is the first label of a host name in lower case, by which the index finds nodes.
func ShortHost(name string) string {
	short, _, _ := strings.Cut(name, ".")
	return strings.ToLower(short)
}

// NodeName is how people are told of a node.
func NodeName(n cluster.Node) string { return cmp.Or(n.Hostname, n.ID) }

// NoOtherNode says why an instance, with those that it must share a node with, cannot leave its
// node; empty when they keep no local data and another node suits them. It ignores what is free on
// the other nodes, because an instance may wait for room.
func NoOtherNode(r store.Reader, overcommit cluster.Overcommit, i cluster.Instance) string {
	movers := moversWith(r, i)
	for _, mover := range movers {
		data := keptData(r, mover)
		// The flag does not help an instance with a local volume.
		if data != "" && BoundVolume(r, mover.ID) == "" {
			return fmt.Sprintf("the %s of %s is on this node; `ciao evacuate --discard-data` moves it and deletes that data", data, mover.Name)
		}
	}
	refused, order := map[string]int{}, []string(nil)
	for n := range Nodes.All(r) {
		if n.ID == i.Node {
			continue
		}
		why := unsuitable(r, overcommit, n, movers)
		if why == "" {
			return ""
		}
		if refused[why]++; refused[why] == 1 {
			order = append(order, why)
		}
	}
	if order == nil {
		return "there is no other node"
	}
	for k, why := range order {
		order[k] = fmt.Sprintf("%d %s", refused[why], why)
	}
	return "no other node is suitable: " + strings.Join(order, ", ")
}

// moversWith is an instance and the others that it must share a node with.
func moversWith(r store.Reader, i cluster.Instance) []cluster.Instance {
	movers := []cluster.Instance{i}
	for other := range Instances.By(r, ByGroup, TogetherKey(i.Tenant, i.Spec.Requirements.Together)) {
		if other.ID != i.ID && other.Desired != cluster.WantDeleted {
			movers = append(movers, other)
		}
	}
	return movers
}

// unsuitable says in a few words why a node will not do for all of the movers; empty when it will.
func unsuitable(r store.Reader, overcommit cluster.Overcommit, n cluster.Node, movers []cluster.Instance) string {
	if n.Evacuated || n.State != cluster.NodeReady && n.State != cluster.NodeFull {
		return "not ready"
	}
	var sum cluster.Resources
	for _, i := range movers {
		needs := i.Spec.Requirements
		switch {
		case needs.Node != "" && needs.Node != n.ID:
			return "not the wanted node"
		case needs.Hostname != "" && needs.Hostname != n.Hostname:
			return "without the wanted host name"
		case !cluster.Labelled(n.Labels, needs.Labels):
			return "without the wanted labels"
		case !slices.Contains(n.Roles, RoleOf(i)):
			return "without the role"
		case !slices.Contains(n.Kinds, i.Kind):
			return "unable to run its kind"
		case cluster.Lacking(n.Features, i.Needs()) != "":
			return "with too old a version of ciao"
		case !n.Reaches(SharedStorage(r, i.ID)):
			return "without access to the storage of its volumes"
		case BoundVolume(r, i.ID) != "":
			return "without its volume " + BoundVolume(r, i.ID)
		case Crowded(r, i, n.ID):
			return "with another instance of its group"
		}
		sum = sum.Add(needs.Resources())
	}
	if !sum.Fits(overcommit.Of(n.Capacity)) {
		return "too small"
	}
	return ""
}
