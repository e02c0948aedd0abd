package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// Place finds a node for a request and reserves room there. Repeating a request returns the same
// node as long as the reservation lasts. The failure is nil if and only if there is a decision.
func (c *Cluster) Place(asked payload.PlacementRequest, now time.Time) (payload.Decision, *payload.PlacementFailure) {
	c.Expire(now)
	c.request = asked
	request := &c.request
	if request.Resources != nonNegative(request.Resources) || request.Others != nonNegative(request.Others) {
		return payload.Decision{}, c.invalid(asked)
	}
	if position, same := c.repeated(request); same {
		return c.decision(request, position, cmp.Or(c.home[request.Instance].why, "as decided before")), nil
	}
	view, position := c.choose(request, now)
	if position < 0 {
		return payload.Decision{}, c.failure(request, view.refused, now)
	}
	why := view.why()
	c.reserve(request, position, why, now)
	if view.policy == (RoundRobin{}) {
		c.turns.advance(request, position)
	}
	c.last[view.policy.Name()] = position
	return c.decision(request, position, why), nil
}

// choose applies the request's policy, and returns the position of the chosen node or -1. It
// reserves nothing and moves no cursor. The view is valid until the next one is made.
func (c *Cluster) choose(request *payload.PlacementRequest, now time.Time) (*Nodes, int) {
	if view, position := c.search(request, now, true); position >= 0 || !view.spared {
		return view, position
	}
	return c.search(request, now, false)
}

// search is choose among all nodes or, if sparing is set, among those with enough disk space.
func (c *Cluster) search(request *payload.PlacementRequest, now time.Time, sparing bool) (*Nodes, int) {
	peers := anyPeers
	if request.Peers != "" && request.Spread == "" && request.Placement != cluster.PlacePack {
		peers = 0
	}
	// If every node with room has peers, the first search has found the fewest that one has.
	for {
		view := c.view(request)
		view.now, view.policy, view.peers = now, cmp.Or(Named(request.Placement), c.config.Policy), peers
		view.sparing = sparing
		position := view.policy.Choose(view)
		if position >= 0 || view.fewest == anyPeers {
			return view, position
		}
		peers = view.fewest
	}
}

// repeated returns the node of an earlier decision or report for the same generation. It drops a
// reservation on a node that cannot take the instance any more.
func (c *Cluster) repeated(request *payload.PlacementRequest) (int, bool) {
	at, found := c.home[request.Instance]
	if !found {
		return 0, false
	}
	position := at.position
	n := c.nodes[position]
	h := n.holds[request.Instance]
	if h.reported && h.current == request.Generation {
		return position, true
	}
	if h.until.IsZero() || h.requested != request.Generation {
		return 0, false
	}
	if view := c.view(request); view.Feasible(position) && request.Resources == h.reserved {
		return position, true
	}
	c.set(n, request.Instance, h, h.unreserved(), "")
	return 0, false
}

// view prepares the nodes for a policy and one request.
func (c *Cluster) view(request *payload.PlacementRequest) *Nodes {
	at, found := c.home[request.Instance]
	if !found {
		at.position = -1
	}
	c.nodeView = Nodes{
		cluster:   c,
		home:      at.position,
		candidate: newCandidate(request, slices.Values(c.nodes)),
		class:     c.memo.class(request, len(c.nodes)),
		scores:    c.nodeView.scores[:0],
		peers:     anyPeers,
		fewest:    anyPeers,
	}
	return &c.nodeView
}

func (c *Cluster) reserve(request *payload.PlacementRequest, position int, why string, now time.Time) {
	n := c.nodes[position]
	before := n.holds[request.Instance]
	h := before
	h.until, h.reserved, h.requested = now.Add(c.config.Reservation), request.Resources, request.Generation
	h.group = group{request.Tenant, cmp.Or(request.Spread, request.Peers)}
	c.set(n, request.Instance, before, h, why)
	c.expiring = append(c.expiring, reservation{position: position, instance: request.Instance, until: h.until})
	if request.Together != "" {
		c.keep(request, position, now)
	}
}

// kept is the key of the room that a node keeps for the later members of a group.
func kept(request *payload.PlacementRequest) string {
	return "together/" + request.Tenant + "/" + request.Together
}

// keep reserves room for the rest of a group when its first member is placed. Each later member
// takes its share from that.
func (c *Cluster) keep(request *payload.PlacementRequest, position int, now time.Time) {
	n, name := c.nodes[position], kept(request)
	h := n.holds[name]
	if request.Beside == "" {
		h = hold{until: now.Add(c.config.Reservation), reserved: request.Others}
		c.expiring = append(c.expiring, reservation{position: position, instance: name, until: h.until})
	} else {
		h.reserved = nonNegative(h.reserved.Sub(request.Resources))
	}
	if h.reserved == none {
		h.until = time.Time{}
	}
	n.set(name, n.holds[name], h)
	c.memo.update(n)
}

func (c *Cluster) decision(request *payload.PlacementRequest, position int, why string) payload.Decision {
	n := c.nodes[position]
	return payload.Decision{
		Instance:    request.Instance,
		Generation:  request.Generation,
		Node:        n.id,
		Explanation: why,
	}
}

// String lists the refusals, such as "2 without enough free memory, 1 not connected".
func (r refusals) String() string { return string(r.append(nil)) }

func (r *refusals) append(text []byte) []byte {
	start := len(text)
	for i, count := range r {
		if count == 0 {
			continue
		}
		if len(text) > start {
			text = append(text, ", "...)
		}
		text = append(strconv.AppendInt(text, int64(count), 10), ' ')
		text = append(text, filters[i].words...)
	}
	return text
}

func (c *Cluster) failure(request *payload.PlacementRequest, refused refusals, now time.Time) *payload.PlacementFailure {
	failure := &payload.PlacementFailure{
		Instance:   request.Instance,
		Generation: request.Generation,
		Nodes:      len(c.nodes),
		Permanent:  !now.Before(c.config.Settled) && c.tooLarge(request),
		Reason:     "no node can take it now: " + refused.String(),
	}
	for i, count := range refused {
		if count > 0 {
			failure.Refusals = append(failure.Refusals, payload.Refusal{Filter: filters[i].name, Nodes: count})
		}
	}
	switch {
	case len(c.nodes) == 0:
		failure.Reason = "no node is connected; start a launcher"
	case failure.Permanent:
		failure.Reason = fmt.Sprintf("no node could take %s even if it were empty: %s", amounts(request.Resources), refused)
	}
	return failure
}

// tooLarge says whether no suitable node could ever take the request, even if empty.
func (c *Cluster) tooLarge(request *payload.PlacementRequest) bool {
	view := c.view(request)
	known := false
	for _, n := range c.nodes {
		view.candidate.node = n
		if view.candidate.suits() {
			known = true
			if request.Resources.Fits(n.limit) {
				return false
			}
		}
	}
	return known
}

func (c *Cluster) invalid(request payload.PlacementRequest) *payload.PlacementFailure {
	return &payload.PlacementFailure{
		Instance:   request.Instance,
		Generation: request.Generation,
		Nodes:      len(c.nodes),
		Reason:     "the request asks for a negative amount",
		Permanent:  true,
	}
}

func amounts(r cluster.Resources) string {
	if r.DiskMiB > 0 {
		return fmt.Sprintf("%s vCPUs, %s of memory and %s of disk", r.CPU, size(r.MemoryMiB), size(r.DiskMiB))
	}
	return fmt.Sprintf("%s vCPUs and %s of memory", r.CPU, size(r.MemoryMiB))
}

// size uses the largest unit in which the amount is whole.
func size(mib int64) string {
	switch {
	case mib > 0 && mib%(1<<20) == 0:
		return fmt.Sprintf("%d TiB", mib>>20)
	case mib > 0 && mib%(1<<10) == 0:
		return fmt.Sprintf("%d GiB", mib>>10)
	}
	return fmt.Sprintf("%d MiB", mib)
}
