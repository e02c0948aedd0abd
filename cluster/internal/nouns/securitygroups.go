package nouns

import (
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// SecurityGroups say who may connect to their members, and where those may connect.
var SecurityGroups = Noun[api.SecurityGroup]{
	Plural:  "security-groups",
	Name:    func(g api.SecurityGroup) string { return g.Name },
	Tenant:  func(g api.SecurityGroup) string { return g.Tenant },
	Columns: "name, members, inbound, outbound, age, id",
	Details: "name, inbound rules, outbound rules, members, member names, project, tenant, created, changed, id",
	Values: map[string]func(api.SecurityGroup) string{
		"inbound":        func(g api.SecurityGroup) string { return rules(g.Inbound, 2) },
		"outbound":       func(g api.SecurityGroup) string { return rules(g.Outbound, 2) },
		"inbound rules":  func(g api.SecurityGroup) string { return rules(g.Inbound, cluster.MaxSecurityGroupRules) },
		"outbound rules": func(g api.SecurityGroup) string { return rules(g.Outbound, cluster.MaxSecurityGroupRules) },
		"member names":   func(g api.SecurityGroup) string { return strings.Join(g.MemberNames, ", ") },
		"age":            func(g api.SecurityGroup) string { return Age(g.Created) },
	},
	List:   (*client.Client).SecurityGroups,
	Get:    (*client.Client).SecurityGroup,
	Remove: (*client.Client).DeleteSecurityGroup,
}

func rules(r cluster.Rules, most int) string {
	switch {
	case r.None:
		return "none"
	case r.IsZero():
		return "not restricted"
	}
	var texts []string
	for _, rule := range r.Allow[:min(len(r.Allow), most)] {
		texts = append(texts, rule.String())
	}
	if more := len(r.Allow) - most; more > 0 {
		texts = append(texts, fmt.Sprintf("%d more", more))
	}
	return strings.Join(texts, ", ")
}

// SplitDestination reads HOST:PORT, HOST:PORT/PROTOCOL or HOST/icmp. The controller judges the
// parts.
func SplitDestination(text string) (host, protocol, port string, err error) {
	host, protocol, _ = strings.Cut(text, "/")
	if protocol = strings.ToLower(protocol); protocol == string(cluster.ICMP) {
		bare := strings.Trim(host, "[]")
		if _, err := netip.ParseAddr(bare); err == nil || !strings.Contains(host, ":") {
			return bare, protocol, "", nil
		}
	}
	if host, port, err = net.SplitHostPort(host); err != nil {
		err = fmt.Errorf("%w: %.80q is not a destination; write db:5432, db:53/udp, db/icmp or [2001:db8::1]:443", cluster.ErrInvalid, text)
	}
	return host, protocol, port, err
}

// ConnectionStory explains a connection, in one line for each pair of ends.
func ConnectionStory(e api.ConnectionExplanation) (lines []string) {
	for _, pair := range e.Pairs {
		verdict := "refused"
		if pair.Allowed {
			verdict = "allowed"
		}
		lines = append(lines, fmt.Sprintf("%s to %s is %s: %s", pair.From, pair.To, verdict, pair.Reason))
	}
	return lines
}
