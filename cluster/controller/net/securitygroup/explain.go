package securitygroup

import (
	"cmp"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	policy "github.com/ciaocloud/ciao/cluster/network/securitygroup"
)

// Question asks about a connection, in a user's words. Each end is an instance, a service or an
// address.
type Question struct {
	From, To string
	Protocol cluster.Protocol // the default is tcp
	Port     string           // empty for icmp
}

// Answer is the verdict about the connections between two ends.
type Answer struct {
	From, To          string
	Allowed           bool
	Reason            string
	Outbound, Inbound policy.Verdict
}

// Explain evaluates the security groups for a connection within a tenant, and the routes that
// bypass them. There are several answers if the instances of a service are in different groups.
func Explain(r store.Reader, tenant string, q Question) (answers []Answer, err error) {
	c := connection{protocol: cmp.Or(q.Protocol, cluster.TCP), groups: groupsOf(r, tenant)}
	if c.port, err = q.validate(c.protocol); err != nil {
		return nil, err
	}
	from, err := findParty(r, tenant, q.From, "")
	if err != nil {
		return nil, err
	}
	to, err := findParty(r, tenant, q.To, from.project)
	if err != nil {
		return nil, err
	}
	if from.instance != "" && from.instance == to.instance {
		name := from.ends[0].name
		return []Answer{{From: name, To: name, Allowed: true, Reason: "security groups do not apply within an instance"}}, nil
	}
	sender := from.ends[0]
	c.needsForwarding = sender.outside.IsValid()
	if address := to.ends[0].outside; address.IsValid() {
		// Across subnets, the receiver sees an outside address; only the sender's half is known.
		if target, port, ok := forwarded(r, tenant, address, c.protocol, c.port); ok && (sender.outside.IsValid() || sender.subnet == target.ends[0].subnet) {
			to, c.port, c.needsForwarding = target, port, false
		} else if sender.outside.IsValid() {
			return nil, fmt.Errorf("%w: both ends are outside the tenant's network; name an instance, a service, or one of their published ports; "+
				"for the ingress, run `ciao explain route URL`", cluster.ErrInvalid)
		} else if closedMachine(r, address, c.protocol, c.port) {
			reason := fmt.Sprintf("%s belongs to a node of the cluster, which no rule can open to instances; run the server in an instance", address)
			return []Answer{{From: sender.name, To: to.ends[0].name, Reason: reason}}, nil
		}
	}
	routes := c.routesTo(r, tenant, to.ends[0].service)
	for _, a := range from.ends {
		for _, b := range to.ends {
			answers = append(answers, c.withRoutes(c.judge(a, b), a, routes))
		}
	}
	return answers, nil
}

func (q Question) validate(protocol cluster.Protocol) (uint16, error) {
	var problems cluster.Problems
	problems.AddIf(q.From == "", "from", "is missing; name an instance, a service or an address")
	problems.AddIf(q.To == "", "to", "is missing; name an instance, a service or an address")
	port, err := strconv.ParseUint(q.Port, 10, 16)
	switch protocol {
	case cluster.TCP, cluster.UDP:
		problems.AddIf(err != nil || port == 0, "port", "must be a number from 1 to 65535")
	case cluster.ICMP:
		problems.AddIf(q.Port != "", "port", "is for tcp and udp; remove it")
	default:
		problems.Add("protocol", "%.40q is not known; use tcp, udp or icmp", protocol)
	}
	return uint16(port), problems.Err()
}

type connection struct {
	protocol        cluster.Protocol
	port            uint16
	groups          map[string]cluster.SecurityGroup
	needsForwarding bool // it comes from outside, and the question names no published port
}

func (c connection) group(name string) (cluster.SecurityGroup, bool) {
	g, found := c.groups[name]
	return g, found
}

func (c connection) judge(from, to end) Answer {
	a := Answer{From: from.name, To: to.name}
	if !from.outside.IsValid() && !to.outside.IsValid() && from.subnet != to.subnet {
		a.Reason = fmt.Sprintf("%s and %s are in different subnets, which cannot reach each other; connect to a published port or an external IP", from.name, to.name)
		return a
	}
	// A service without instances has no address, so both ends get placeholders.
	ends := [2]policy.End{{Address: cluster.TenantRange.Addr()}, {Address: cluster.TenantRange.Addr().Next()}}
	members := map[string][]netip.Addr{}
	for n, e := range []end{from, to} {
		if e.outside.IsValid() {
			ends[n] = policy.End{Address: e.outside, Outside: true}
		}
		for _, name := range e.groups {
			members[name] = append(members[name], ends[n].Address)
		}
	}
	a.Outbound, a.Inbound = policy.New(members, c.group, nil).Judge(ends[0], ends[1], c.protocol, c.port)
	a.Allowed = a.Outbound.Allowed() && a.Inbound.Allowed()
	var reasons []string
	if !from.outside.IsValid() && a.Outbound.Allowed() == a.Allowed {
		reasons = append(reasons, c.reason(a.Outbound, "outbound", "to", from, to))
	}
	if !to.outside.IsValid() && a.Inbound.Allowed() == a.Allowed {
		reasons = append(reasons, c.reason(a.Inbound, "inbound", "from", to, from))
	}
	if a.Allowed && c.needsForwarding {
		reasons = append(reasons, "from outside, it also needs a published port or an external IP")
	}
	if a.Allowed && to.outside.IsValid() {
		// Only the CNCI knows these addresses.
		reasons = append(reasons, "no rule opens the nodes' own network, or what an operator has blocked")
	}
	a.Reason = strings.Join(reasons, "; ")
	return a
}

// reason explains the verdict of one end. key is the one that names the peer in a rule.
func (c connection) reason(v policy.Verdict, direction, key string, self, peer end) string {
	switch {
	case len(v.Restricting) == 0:
		return fmt.Sprintf("no security group restricts the %s connections of %s", direction, self.name)
	case v.Allowed():
		return fmt.Sprintf("security group %s of %s has the rule %q", v.Group, self.name, v.Rule)
	}
	narrowest := cluster.PeerSubnet
	if peer.outside.IsValid() {
		narrowest = peer.name
	} else if len(peer.groups) > 0 {
		narrowest = peer.groups[0]
	}
	rule := written(key, narrowest, c.protocol, c.port)
	for _, name := range v.Restricting {
		if g := c.groups[name]; generated(g) { // up would overwrite an added rule
			return fmt.Sprintf("the internal networks of project %s allow %s no such %s connection: "+
				"change `networks` in its Compose file, or add %s to a security group of your own in `x-ciao`", g.Project, self.name, direction, rule)
		}
	}
	if len(v.Restricting) > 1 {
		return fmt.Sprintf("security groups %s of %s have no %s rule for it: add %s to one of them", strings.Join(v.Restricting, ", "), self.name, direction, rule)
	}
	return fmt.Sprintf("security group %s of %s has no %s rule for it: add %s", v.Restricting[0], self.name, direction, rule)
}
