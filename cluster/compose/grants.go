package compose

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Grant is one of the tenant's grants.
type Grant struct {
	Name string
	cluster.HostResource
	Nodes []string // host names
}

// Grants is what the translation needs to match paths and devices to a tenant's grants.
type Grants struct {
	Tenant      string  // its name
	All         []Grant // the oldest first
	Unsupported bool    // the controller's release has no grants
	// Homes has the host names of the nodes that each service runs on, by its name in the cluster.
	// The key "" has those with the project's volumes.
	Homes map[string][]string
}

// need is an entry of a service that only grants can meet.
type need struct {
	key     key
	subject string
	// pick chooses among the grants of one node, and returns nil if they do not suffice.
	pick func([]Grant) []Grant
	use  func(Grant)
	// wanted is the device whose grant would meet it.
	wanted cluster.HostResource
}

// first returns a pick function for the oldest grant that matches.
func first(matches func(Grant) bool) func([]Grant) []Grant {
	return func(grants []Grant) []Grant {
		if at := slices.IndexFunc(grants, matches); at >= 0 {
			return []Grant{grants[at]}
		}
		return nil
	}
}

// subpathIn returns a clean path of a node relative to a directory, and whether it is that
// directory or inside it.
func subpathIn(directory, name string) (string, bool) {
	rest, inside := strings.CutPrefix(name+"/", directory+"/")
	return strings.TrimSuffix(rest, "/"), inside && directory != ""
}

// maxNeeds bounds the work for one service. A workload can use no more.
const maxNeeds = 64

// useGrants meets all needs of a service with the grants of one node.
func (s *service) useGrants() {
	t := s.t
	if len(s.needs) == 0 {
		return
	}
	t.out.MayUseGrants = true
	switch {
	case len(s.needs) > maxNeeds:
		t.refuse(s.key, "has more than %d devices and granted directories; name their parent directories instead", maxNeeds)
		return
	case t.offline:
		s.assumeGrants()
		return
	case !t.settled:
		return
	}
	node, picked := s.bestNode()
	for n, need := range s.needs {
		if picked[n] == nil {
			s.refuseNeed(need, node)
		}
		for _, g := range picked[n] {
			need.use(g)
			t.note(need.key, need.subject, fmt.Sprintf("from the grant %s (%s on %s)", g.Name, g.Source(), strings.Join(g.Nodes, ", ")))
		}
	}
}

// bestNode returns the node that meets most of the service's needs, or "" if none meets any, and
// the grants for each need. Among equals it prefers the node that the service is on, so that a new
// grant moves nothing.
func (s *service) bestNode() (best string, picked [][]Grant) {
	grants, byNode := s.t.grants, map[string][]Grant{}
	var nodes []string
	for _, g := range grants.All {
		for _, node := range g.Nodes {
			if byNode[node] = append(byNode[node], g); len(byNode[node]) == 1 {
				nodes = append(nodes, node)
			}
		}
	}
	nodes = slices.Concat(grants.Homes[s.entry.Name], grants.Homes[""], nodes)
	if best = s.spec.Requirements.Hostname; best != "" {
		nodes = []string{best}
	}
	picked, most := make([][]Grant, len(s.needs)), 0
	for _, node := range nodes {
		here, met := make([][]Grant, len(s.needs)), 0
		for n, need := range s.needs {
			here[n] = need.pick(byNode[node])
			met += min(len(here[n]), 1)
		}
		if met > most {
			best, picked, most = node, here, met
		}
		if most == len(s.needs) {
			break
		}
	}
	return best, picked
}

// refuseNeed explains why the service's best node does not meet a need.
func (s *service) refuseNeed(n need, node string) {
	t := s.t
	elsewhere := n.pick(t.grants.All)
	at := slices.IndexFunc(elsewhere, func(g Grant) bool { return !slices.Contains(g.Nodes, node) })
	if at < 0 || node == "" && len(elsewhere[at].Nodes) > 0 {
		t.refuse(n.key, "%s needs a grant; %s, or remove it in an override file", n.subject, t.askFor(node, n.wanted))
		return
	}
	g, cause := elsewhere[at], "has no node left; if another"
	if node != "" {
		cause = fmt.Sprintf("is not for %s, the node that the service's other grants or x-ciao choose; if that", node)
	}
	t.refuse(n.key, "%s needs the grant %s, which %s node has %s, ask an operator to run `ciao update grant %[2]s %[5]s --add-node %s`",
		n.subject, g.Name, cause, g.Source(), t.tenantFlag(), terminal.Quote(cmp.Or(node, "NODE")))
}

// assumeGrants translates devices without a cluster, with the grants that it tells the user to get.
func (s *service) assumeGrants() {
	for _, n := range s.needs {
		n.use(Grant{Name: s.t.grantName(n.wanted), HostResource: n.wanted})
		s.t.note(n.key, n.subject, "needs a grant, whose name is a guess because no cluster was asked; if you have none, "+s.t.askFor("", n.wanted))
	}
}

// maxArgumentBytes keeps a printed command from being clipped with its message.
const maxArgumentBytes = 250

// askFor returns the advice to have a resource granted. node may be "".
func (t *translator) askFor(node string, r cluster.HostResource) string {
	if t.grants.Unsupported {
		return "ask an operator to upgrade the cluster, whose release has no grants"
	}
	what := "--device " + terminal.Quote(r.Device)
	if r.Directory != "" {
		what = "--directory " + terminal.Quote(r.Directory)
	}
	if r.Writable {
		what += " --writable"
	}
	if r.Validate() == nil && len(what) <= maxArgumentBytes {
		return fmt.Sprintf("ask an operator to run `ciao create grant %s %s --node %s %s`", t.grantName(r), t.tenantFlag(), terminal.Quote(cmp.Or(node, "NODE")), what)
	}
	return "ask an operator for a grant, as `ciao create grant --help` describes"
}

func (t *translator) tenantFlag() string {
	return "--tenant " + terminal.Quote(cmp.Or(t.grants.Tenant, "TENANT"))
}

// grantName proposes a name that no grant and no other proposal has.
func (t *translator) grantName(r cluster.HostResource) string {
	const maxProposal = 32
	base := slug(strings.TrimSuffix(path.Base(r.Source()), "=all"), maxProposal)
	for name, n := base, 2; t.proposals[r] == ""; name, n = fmt.Sprint(base, "-", n), n+1 {
		if t.use("grant", name) && !slices.ContainsFunc(t.grants.All, func(g Grant) bool { return g.Name == name }) {
			t.proposals[r] = name
		}
	}
	return t.proposals[r]
}
