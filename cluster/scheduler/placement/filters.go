package placement

import (
	"iter"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// candidate is a node that is tested for a request.
type candidate struct {
	*node
	request *payload.PlacementRequest
	role    set
	kind    set
	wanted  cluster.Resources // for the instance and those that must be with it
	own     cluster.Resources // what the node already counts for them
	has     bool              // the node has the instance, or reserved room for it
	// a node has exactly the wanted host name, so the name is not the short form of a longer one
	exact bool
}

// newCandidate prepares the tests of a request against the nodes of a cluster.
func newCandidate(request *payload.PlacementRequest, nodes iter.Seq[*node]) candidate {
	return candidate{
		request: request,
		wanted:  request.Resources.Add(request.Others),
		role:    roleBits[request.Role],
		kind:    kindBits[request.Kind],
		exact:   request.Hostname != "" && hasHostname(nodes, request.Hostname),
	}
}

func hasHostname(nodes iter.Seq[*node], hostname string) bool {
	for n := range nodes {
		if strings.EqualFold(n.hostname, hostname) {
			return true
		}
	}
	return false
}

// filter is one reason to refuse a node.
type filter struct {
	name string
	// describes the refused nodes, after their number
	words string
	// says whether the candidate stays
	passes func(c *candidate) bool
	// depends only on what never changes while a node lives
	lasting bool
}

// filters are in the order in which they are asked. The request's own wishes come first, so that
// the refusal of a named node says why. A field of the request that a filter reads must also be in
// memo.class.
var filters = [...]filter{
	{name: "node", words: "not the wanted node", lasting: true, passes: func(c *candidate) bool {
		return c.request.Node == "" || c.request.Node == c.id
	}},
	{name: "hostname", words: "without the wanted host name", lasting: true, passes: func(c *candidate) bool {
		if c.exact {
			return strings.EqualFold(c.request.Hostname, c.hostname)
		}
		return c.request.Hostname == "" || cluster.IsHost(c.request.Hostname, c.hostname)
	}},
	{name: "labels", words: "without the wanted labels", lasting: true, passes: func(c *candidate) bool {
		return len(c.request.Labels) == 0 || cluster.Labelled(c.labels, c.request.Labels)
	}},
	{name: "grants", words: "without its grants", lasting: true, passes: func(c *candidate) bool {
		return len(c.request.Grants) == 0 || slices.Contains(c.request.GrantNodes, c.id)
	}},
	{name: "connected", words: "not connected", passes: func(c *candidate) bool {
		return c.state != cluster.NodeMissing
	}},
	{name: "inventory", words: "yet to report what they run", passes: func(c *candidate) bool {
		return c.known
	}},
	{name: "role", words: "without the role", lasting: true, passes: func(c *candidate) bool {
		return c.roles&c.role != 0
	}},
	{name: "kind", words: "unable to run its kind", lasting: true, passes: func(c *candidate) bool {
		return c.kinds&c.kind != 0
	}},
	{name: "architecture", words: "of another architecture", lasting: true, passes: func(c *candidate) bool {
		return c.request.Architecture.Allows(c.architecture)
	}},
	{name: "features", words: "with too old a version of ciao", passes: func(c *candidate) bool {
		return cluster.Lacking(c.features, c.request.Features) == ""
	}},
	{name: "storage", words: "without access to the storage of its volumes", passes: func(c *candidate) bool {
		wanted := c.request.Storage
		return wanted == "" || wanted == cluster.StorageLocal || slices.Contains(c.storages, wanted)
	}},
	{name: "ready", words: "in maintenance", passes: func(c *candidate) bool {
		return c.state == cluster.NodeReady || c.state == cluster.NodeFull
	}},
	{name: "full", words: "full", passes: func(c *candidate) bool {
		return c.state != cluster.NodeFull || c.has
	}},
	{name: "avoid", words: "that it avoids", passes: func(c *candidate) bool {
		return len(c.request.Avoid) == 0 || !slices.Contains(c.request.Avoid, c.id)
	}},
	{name: "together", words: "without the others of its group", passes: func(c *candidate) bool {
		return c.request.Beside == "" || c.request.Beside == c.id
	}},
	{name: "spread", words: "with another instance of its group", passes: func(c *candidate) bool {
		return c.request.Spread == "" || c.others(c.request.Spread) == 0
	}},
	memoryFilter: {name: "memory", words: "without enough free memory"},
	cpuFilter:    {name: "cpu", words: "without enough free vCPUs"},
	diskFilter:   {name: "disk", words: "without enough free disk"},
}

// The last filters compare amounts. They have no function of their own: see lacking.
const (
	memoryFilter = 16 + iota
	cpuFilter
	diskFilter
)

// lacking returns the filter of the first resource of which too little is free, or -1.
func lacking(wanted, free cluster.Resources) int {
	switch {
	case short(wanted.MemoryMiB, free.MemoryMiB) == 1:
		return memoryFilter
	case short(wanted.CPU, free.CPU) == 1:
		return cpuFilter
	case wanted.DiskMiB != 0 && short(wanted.DiskMiB, free.DiskMiB) == 1:
		return diskFilter
	}
	return -1
}

// short is 1 if less is free than wanted, and else 0: a number, so that it can be counted without a
// branch.
func short[T ~int64](wanted, free T) int {
	if wanted > free {
		return 1
	}
	return 0
}

// refusals counts refused nodes by filter.
type refusals [len(filters)]int

// test returns the position of the first filter that refuses the candidate, or -1.
func (c *candidate) test() int {
	for i := range memoryFilter {
		if !filters[i].passes(c) {
			return i
		}
	}
	return lacking(c.wanted, c.free().Add(c.own))
}

// others is how many other instances of a group the node has.
func (c *candidate) others(name string) int {
	wanted := group{c.request.Tenant, name}
	others := c.members[wanted]
	if c.holds[c.request.Instance].group == wanted {
		others--
	}
	return others
}

// stayingPeers counts the node's other instances of the request's service, except those that are
// about to be deleted.
func (c *candidate) stayingPeers() int {
	others := c.others(c.request.Peers)
	for _, id := range c.request.Leaving {
		if others > 0 && id != c.request.Instance && c.holds[id].group == (group{c.request.Tenant, c.request.Peers}) {
			others--
		}
	}
	return others
}

// suits says whether the node is of the wanted kind, whatever its present state.
func (c *candidate) suits() bool {
	for i := range filters {
		if filters[i].lasting && !filters[i].passes(c) {
			return false
		}
	}
	return true
}
