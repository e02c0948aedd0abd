package config

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// SecurityGroup is an entry of a manifest's security_groups. Its Project is as that of a [Service].
type SecurityGroup struct {
	Name              string
	Project           string
	Inbound, Outbound cluster.Rules
}

// securityGroupFile refuses keys without a value, because each key that is left out allows more.
type securityGroupFile struct {
	// the name that workloads and rules refer to; required
	Name string `yaml:"name"`
	// the project that it belongs to; the manifest's `name` by default
	Project string `yaml:"project"`
	// the connections that members accept, or `none`; without it, this group does not restrict them
	Inbound []ruleFile `yaml:"inbound" single:"true" null:"refused" want:"none or a list of rules such as [{from: app, port: 5432}]"`
	// the connections that members may open, or `none`; without it, this group does not restrict
	// them
	Outbound []ruleFile `yaml:"outbound" single:"true" null:"refused" want:"none or a list of rules such as [{to: db, port: 5432}]"`

	Shown yamlfile.Ignored `yaml:"id tenant members member_names created changed"` // what `ciao show security-group` adds
}

type ruleFile struct {
	// the peer that connects; required in `inbound`
	From string `yaml:"from"`
	// the peer to connect to; required in `outbound`
	To string `yaml:"to"`
	// `tcp`, `udp` or `icmp`; by default `tcp` with a port, otherwise all
	Protocol cluster.Protocol `yaml:"protocol" null:"refused" want:"tcp, udp or icmp"`
	// the receiver's port, such as `5432`, or a range such as `8000-8100`; all by default
	Port rulePorts `yaml:"port" null:"refused" want:"a port such as 5432 or a range such as 8000-8100"`

	Word *string `yaml:"-" scalar:"true"` // written in place of a rule
}

type rulePorts cluster.PortRange

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *rulePorts) UnmarshalText(text []byte) (err error) {
	*(*cluster.PortRange)(p), err = cluster.ParsePortRange(string(text))
	return err
}

// isSecurityGroup recognizes a document that is one group, such as the output of `ciao show`.
func isSecurityGroup(document yamlfile.Document) bool {
	return slices.ContainsFunc([]string{"inbound", "outbound", "members"}, document.Has) &&
		!slices.ContainsFunc([]string{"kind", "image", "workloads", "services", "security_groups"}, document.Has)
}

// AddSecurityGroup adds a valid security group that was translated from another format.
func (f *Files) AddSecurityGroup(g SecurityGroup, locate Locator) {
	f.SecurityGroups, f.located.securityGroups = append(f.SecurityGroups, g), append(f.located.securityGroups, locate)
}

// InSecurityGroup prefixes err with the file and line of a key of SecurityGroups[n]. The key may be
// empty.
func (f *Files) InSecurityGroup(n int, key string, err error) error {
	return in(f.securityGroups, n, key, translatedIn(f.located.securityGroups, n, key, err))
}

func (r *reading) securityGroup(file securityGroupFile, in part) {
	if len(r.malformed) > 0 || r.stopped() {
		return
	}
	g := SecurityGroup{Name: file.Name, Project: file.Project, Inbound: r.rules(file.Inbound, "inbound", in), Outbound: r.rules(file.Outbound, "outbound", in)}
	r.SecurityGroups, r.securityGroups = append(r.SecurityGroups, g), append(r.securityGroups, in)
	problems, _ := errors.AsType[cluster.Problems](cluster.SecurityGroup{Name: g.Name, Project: g.Project, Inbound: g.Inbound, Outbound: g.Outbound}.Validate())
	switch other, taken := r.ownerFiles["security group "+g.Name]; {
	case taken && other == r.name:
		problems.Add("name", "%q is the name of another security group in this file", g.Name)
	case taken:
		problems.Add("name", "security group %s is in %s, too; remove one of them", g.Name, other)
	case len(r.SecurityGroups) == cluster.MaxTenantSecurityGroups+1:
		problems.Add("name", "a tenant has at most %d security groups; merge some", cluster.MaxTenantSecurityGroups)
	}
	r.ownerFiles["security group "+g.Name] = r.name
	for _, p := range problems {
		r.add(in, p.Path, p.Problem)
	}
}

// rules converts one direction. An empty list stays empty, so that validation refuses it.
func (r *reading) rules(written []ruleFile, direction string, in part) (rules cluster.Rules) {
	if written != nil {
		rules.Allow = []cluster.Rule{}
	}
	for n, rule := range written {
		if rule.Word == nil {
			rules.Allow = append(rules.Allow, cluster.Rule{From: rule.From, To: rule.To, Protocol: rule.Protocol, Port: cluster.PortRange(rule.Port)})
			continue
		}
		peer := map[string]string{"inbound": "from", "outbound": "to"}[direction]
		if len(written) > 1 {
			direction = fmt.Sprintf("%s[%d]", direction, n)
		}
		if len(written) > 1 || *rule.Word != "none" {
			r.add(in, direction, fmt.Sprintf("%.40q is not a rule; write a list such as [{%s: subnet, port: 80}], or only the word none", *rule.Word, peer))
		}
		return cluster.Rules{None: true}
	}
	return rules
}

// completeSecurityGroups gives the groups the manifest's name, which may be in another file.
func (f *Files) completeSecurityGroups() {
	for n, in := range f.securityGroups {
		if !in.has("project") {
			f.SecurityGroups[n].Project = f.Name
		}
	}
}
