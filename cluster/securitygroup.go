package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// SecurityGroup says who may connect to its members, and where they may connect. Instances join it
// by name, in Options.SecurityGroups.
type SecurityGroup struct {
	ID       string    `json:"id"`
	Name     string    `json:"name"`
	Tenant   string    `json:"tenant"`
	Project  string    `json:"project,omitempty"` // that created it
	Inbound  Rules     `json:"inbound,omitzero"`
	Outbound Rules     `json:"outbound,omitzero"`
	Created  time.Time `json:"created"`
	Changed  time.Time `json:"changed"`
}

// Bounds of security groups.
const (
	MaxTenantSecurityGroups   = 100
	MaxSecurityGroupRules     = 50 // of both directions together
	MaxInstanceSecurityGroups = 8
)

// Rules are one direction of a security group. In documents they are a list, or the word none. The
// zero value does not restrict the direction.
type Rules struct {
	None  bool
	Allow []Rule
}

// IsZero reports whether the group says nothing about the direction.
func (r Rules) IsZero() bool { return !r.None && r.Allow == nil }

// Equal compares all fields.
func (r Rules) Equal(o Rules) bool { return r.None == o.None && slices.Equal(r.Allow, o.Allow) }

// MarshalJSON writes a list, "none", or null for the zero value.
func (r Rules) MarshalJSON() ([]byte, error) {
	if r.None {
		return []byte(`"none"`), nil
	}
	return json.Marshal(r.Allow)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (r *Rules) UnmarshalJSON(text []byte) error {
	*r = Rules{None: string(text) == `"none"`}
	if r.None {
		return nil
	}
	if !strings.HasPrefix(string(text), "[") && string(text) != "null" {
		return errors.New("rules are a list, or the word none")
	}
	return json.Unmarshal(text, &r.Allow)
}

// Rule allows connections from or to a peer.
type Rule struct {
	From     string    `json:"from,omitempty" doc:"inbound: a security group, a prefix outside the subnet, subnet, outside or any"`
	To       string    `json:"to,omitempty" doc:"outbound: the same"`
	Protocol Protocol  `json:"protocol,omitempty" null:"refused" doc:"tcp, udp or icmp; the default is tcp with a port, and all without one"`
	Port     PortRange `json:"port,omitzero" required:"false" doc:"a port such as 5432, or a range such as 8000-8100; all by default"`
}

// ICMP is the protocol of rules for echo requests, in both address families.
const ICMP Protocol = "icmp"

// Peers of rules that are neither groups nor prefixes. No group can have these names.
const (
	PeerSubnet  = "subnet"  // the instances of the same subnet
	PeerOutside = "outside" // everything else
	PeerAny     = "any"
)

// Peer is the rule's From or To.
func (r Rule) Peer() string { return r.From + r.To }

// Prefix returns the peer if it is a prefix or an address.
func (r Rule) Prefix() (netip.Prefix, bool) {
	prefix, err := ParseClientPrefix(r.Peer())
	return prefix, err == nil
}

// Group returns the peer if it is the name of a group.
func (r Rule) Group() (string, bool) { return r.Peer(), validGroupName(r.Peer()) }

// Transport is the protocol with its default; empty is all protocols.
func (r Rule) Transport() Protocol {
	if r.Protocol == "" && r.Port != (PortRange{}) {
		return TCP
	}
	return r.Protocol
}

// String is the rule as a user would read it, such as "from app tcp/5432".
func (r Rule) String() string {
	text := "from " + r.From
	if r.From == "" {
		text = "to " + r.To
	}
	if r.Transport() != "" {
		text += " " + string(r.Transport())
	}
	if r.Port != (PortRange{}) {
		text += "/" + r.Port.String()
	}
	return text
}

// PortRange is a range of ports that includes both ends. The zero value is all ports. In documents
// it is a number, or a string such as "8000-8100".
type PortRange struct{ First, Last uint16 }

// Contains reports whether the range has a port.
func (p PortRange) Contains(port uint16) bool {
	return p == PortRange{} || p.First <= port && port <= p.Last
}

func (p PortRange) String() string {
	if p.First == p.Last {
		return strconv.Itoa(int(p.First))
	}
	return fmt.Sprintf("%d-%d", p.First, p.Last)
}

// ParsePortRange reads what String writes.
func ParsePortRange(text string) (PortRange, error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, errFirst := strconv.ParseUint(strings.TrimSpace(from), 10, 16)
	last, errLast := strconv.ParseUint(strings.TrimSpace(to), 10, 16)
	if errFirst != nil || errLast != nil || first == 0 || first > last {
		return PortRange{}, fmt.Errorf("%.40q is not a port from 1 to 65535, or a range such as 8000-8100", text)
	}
	return PortRange{uint16(first), uint16(last)}, nil
}

// MarshalJSON writes a number, or a string for a range.
func (p PortRange) MarshalJSON() ([]byte, error) {
	if p.First == p.Last {
		return []byte(p.String()), nil
	}
	return json.Marshal(p.String())
}

// UnmarshalJSON reads a number or a string.
func (p *PortRange) UnmarshalJSON(text []byte) (err error) {
	*p, err = ParsePortRange(strings.Trim(string(text), `"`))
	return err
}

func validGroupName(name string) bool {
	return ValidName(name) && !ValidID(name) && !slices.Contains([]string{PeerSubnet, PeerOutside, PeerAny, "none"}, name)
}

// AddSecurityGroupName adds a problem if a security group cannot have the name.
func (p *Problems) AddSecurityGroupName(path, name string) {
	p.AddIf(!validGroupName(name), path,
		"%.70q is not the name of a security group; use lower-case letters, digits and hyphens, but not subnet, outside, any or none", name)
}

// Validate checks what does not depend on other groups; the error is of class ErrInvalid.
func (g SecurityGroup) Validate() error {
	var problems Problems
	problems.AddSecurityGroupName("name", g.Name)
	problems.AddProject(g.Project)
	if len(g.Inbound.Allow)+len(g.Outbound.Allow) > MaxSecurityGroupRules {
		problems.Add("inbound", "and outbound must have at most %d rules together; split the group", MaxSecurityGroupRules)
		return problems.Err()
	}
	g.Inbound.validate("inbound", "from", &problems)
	g.Outbound.validate("outbound", "to", &problems)
	return problems.Err()
}

func (r Rules) validate(direction, key string, problems *Problems) {
	problems.AddIf(!r.IsZero() && r.None == (len(r.Allow) > 0), direction, "is an empty list; write none to allow nothing, or remove the key to allow everything")
	for n, rule := range r.Allow {
		at := fmt.Sprintf("%s[%d]", direction, n)
		_, isGroup := rule.Group()
		_, isPrefix := rule.Prefix()
		switch peer := rule.Peer(); {
		case peer == "" || key == "from" && rule.To != "" || key == "to" && rule.From != "":
			problems.Add(at, "must name its peer with the key %s", key)
		case !isGroup && !isPrefix && peer != PeerSubnet && peer != PeerOutside && peer != PeerAny:
			problems.Add(at+"."+key, "%.70q is not a peer; use a security group, a prefix such as 192.168.1.0/24, subnet, outside or any", peer)
		}
		problems.AddIf(!slices.Contains([]Protocol{"", TCP, UDP, ICMP}, rule.Protocol), at+".protocol", "%.40q is not known; use tcp, udp or icmp", rule.Protocol)
		problems.AddIf(rule.Protocol == ICMP && rule.Port != PortRange{}, at+".port", "is for tcp and udp; remove it")
		problems.AddIf(rule.Port != PortRange{} && (rule.Port.First == 0 || rule.Port.First > rule.Port.Last), at+".port", "must be from 1 to 65535")
	}
}

func (o Options) validateSecurityGroups(problems *Problems) {
	if len(o.SecurityGroups) > MaxInstanceSecurityGroups {
		problems.Add("security_groups", "must be at most %d", MaxInstanceSecurityGroups)
		return
	}
	for n, name := range o.SecurityGroups {
		at := fmt.Sprintf("security_groups[%d]", n)
		problems.AddSecurityGroupName(at, name)
		problems.AddIf(slices.Contains(o.SecurityGroups[:n], name), at, "%.70q is listed twice; remove one", name)
	}
}
