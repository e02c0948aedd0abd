package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Internal networks become security groups. A service is isolated if all its networks are internal.
// Each network with such a service has up to two groups:
//
//	PROJECT--internal-NETWORK  its isolated services, which may only talk to the network's groups
//	PROJECT--peers-NETWORK     its other services; it has no rules, so they stay open
//
// A service on too many networks joins PROJECT--service-NAME instead, which stands for all of them.
// PROJECT--ports-NAME opens the published ports of an isolated service. Rules over a group's limit
// continue in groups with the suffixes --2, --3 and so on. No project's name has two hyphens in a
// row, so two projects never generate the same name.

// Isolation describes the security groups that enforce a project's internal networks. It covers all
// services, including the inactive ones.
type Isolation struct {
	// Isolated has the Compose names of services whose networks are all internal, by their names
	// in the cluster.
	Isolated map[string]string
	// Groups has the generated groups of every service, by its name in the cluster.
	Groups map[string][]string
	// Problem says why the networks cannot be enforced. The files then have no generated groups.
	Problem error
}

// IsGeneratedGroup reports whether a security group's name is reserved for a project's networks.
func IsGeneratedGroup(project, group string) bool { return strings.HasPrefix(group, project+"--") }

// LeaveOpen removes the generated groups, and keeps those of x-ciao.
func (p *Project) LeaveOpen() {
	f, generated := p.Files, func(name string) bool { return IsGeneratedGroup(p.Files.Name, name) }
	// They are the last ones, so the others keep their indexes.
	f.SecurityGroups = slices.DeleteFunc(f.SecurityGroups, func(g config.SecurityGroup) bool { return generated(g.Name) })
	for n, w := range f.Workloads {
		f.Workloads[n].Spec.SecurityGroups = nonEmpty(slices.DeleteFunc(w.Spec.SecurityGroups, generated))
	}
	p.Isolation = Isolation{}
}

// A cell is a set of services that have the same rights on some networks.
type cell struct {
	name     string
	origin   key
	networks []string
	isolated bool
	services []string // Compose names
	rules    []cluster.Rule
}

// groups divides the cell's rules among as many groups as they need.
func (c *cell) groups(project string) []config.SecurityGroup {
	if len(c.rules) == 0 {
		return []config.SecurityGroup{{Name: c.name, Project: project}}
	}
	var groups []config.SecurityGroup
	for rules := range slices.Chunk(c.rules, cluster.MaxSecurityGroupRules) {
		g := config.SecurityGroup{Name: c.name, Project: project}
		if len(groups) > 0 {
			g.Name += fmt.Sprintf("--%d", len(groups)+1)
		}
		for _, rule := range rules {
			if rule.From != "" {
				g.Inbound.Allow = append(g.Inbound.Allow, rule)
			} else {
				g.Outbound.Allow = append(g.Outbound.Allow, rule)
			}
		}
		groups = append(groups, g)
	}
	return groups
}

// isolated reports whether all networks of a service are internal. The settings of an external
// network are unknown, so it counts as open.
func (t *translator) isolated(service string) bool {
	networks := sorted(t.Services[service].Networks)
	return len(networks) > 0 && !slices.ContainsFunc(networks, func(name string) bool {
		return !t.Networks[name].Internal || bool(t.Networks[name].External)
	})
}

// isolate adds the generated groups to the files, once those have their services.
func (t *translator) isolate() {
	out, files := &t.out.Isolation, t.out.Files
	out.Isolated, out.Groups = map[string]string{}, map[string][]string{}
	for name := range t.Services {
		if out.Groups[t.serviceNames[name]] = nil; t.isolated(name) {
			out.Isolated[t.serviceNames[name]] = name
		}
	}
	if len(out.Isolated) == 0 {
		return
	}
	cannot := func(k key, text string) {
		out.Problem = Refusal{{Place: t.locate(k).String(), Key: k.String(), Text: text}}
		t.note(k, k.String(), text)
	}
	var groups []config.SecurityGroup
	var origins []key
	joined := map[string][]string{}
	for _, c := range t.cells() {
		for _, g := range c.groups(t.name) {
			groups, origins = append(groups, g), append(origins, c.origin)
			for _, name := range c.services {
				joined[name] = append(joined[name], g.Name)
			}
		}
	}
	if total := len(groups) + len(files.SecurityGroups); total > cluster.MaxTenantSecurityGroups {
		cannot(key{"networks"}, fmt.Sprintf("isolation needs %d security groups, and a tenant can have %d; merge some internal networks", total, cluster.MaxTenantSecurityGroups))
		return
	}
	for _, name := range sorted(joined) {
		if total := len(joined[name]) + t.countOwnGroups(name); total > cluster.MaxInstanceSecurityGroups {
			cannot(key{"services", name}, fmt.Sprintf("isolation needs %d security groups, and a service can have %d; give it fewer networks, ports or groups in x-ciao",
				total, cluster.MaxInstanceSecurityGroups))
			return
		}
	}
	for n, g := range groups {
		files.AddSecurityGroup(g, func(string) string { return t.locate(origins[n]).String() })
	}
	for name, names := range joined {
		out.Groups[t.serviceNames[name]] = names
	}
	for n, w := range files.Workloads {
		files.Workloads[n].Spec.SecurityGroups = slices.Concat(w.Spec.SecurityGroups, out.Groups[w.Name])
	}
}

// cells returns the cells with their rules, sorted by name.
func (t *translator) cells() []*cell {
	enforced := map[string]bool{}
	for name, s := range t.Services {
		for network := range s.Networks {
			enforced[network] = enforced[network] || t.isolated(name)
		}
	}
	networkNames, serviceNames := t.groupStems(sorted(enforced)), t.groupStems(sorted(t.Services))
	byName := map[string]*cell{}
	join := func(service, kind, stem string, c cell) {
		c.name = t.name + "--" + kind + "-" + stem
		if byName[c.name] == nil {
			byName[c.name] = &c
		}
		byName[c.name].services = append(byName[c.name].services, service)
	}
	for _, name := range sorted(t.Services) {
		networks := slices.DeleteFunc(sorted(t.Services[name].Networks), func(network string) bool { return !enforced[network] })
		isolated, kind, room := t.isolated(name), "peers", cluster.MaxInstanceSecurityGroups-t.countOwnGroups(name)
		if isolated {
			kind = "internal"
			if ports := (cell{origin: key{"services", name, "ports"}, rules: t.portRules(name)}); len(ports.rules) > 0 {
				join(name, "ports", serviceNames[name], ports)
				room -= len(ports.groups(t.name))
			}
		}
		if len(networks) > max(room, 1) {
			join(name, "service", serviceNames[name], cell{origin: key{"services", name, "networks"}, networks: networks, isolated: isolated})
			continue
		}
		for _, network := range networks {
			join(name, kind, networkNames[network], cell{origin: key{"networks", network}, networks: []string{network}, isolated: isolated})
		}
	}
	cells := sorting.Sorted(maps.Values(byName), func(a, b *cell) int { return strings.Compare(a.name, b.name) })
	if len(cells) > cluster.MaxTenantSecurityGroups { // they are refused, so spare the quadratic work
		return cells
	}
	for _, c := range cells {
		for _, peer := range cells {
			if c.isolated && slices.ContainsFunc(c.networks, func(network string) bool { return slices.Contains(peer.networks, network) }) {
				c.rules = append(c.rules, cluster.Rule{From: peer.name}, cluster.Rule{To: peer.name})
			}
		}
	}
	return cells
}

// groupStems gives each name a distinct form that fits into the name of a generated group.
func (t *translator) groupStems(names []string) map[string]string {
	texts := map[string]string{}
	for _, name := range names {
		texts[name] = name
	}
	return distinct(texts, maxName-len(t.name+"--internal-"+"--99"))
}

// portRules opens the published ports of a service to the outside. Instances of the subnet get no
// rule, because it would also let them connect directly.
func (t *translator) portRules(name string) (rules []cluster.Rule) {
	// The service may be inactive. If it is not, its remarks have been made already.
	scratch := *t
	scratch.report, scratch.routeClaims, scratch.applied = t.fork(), config.RouteClaims{}, map[string]bool{}
	quiet := &service{ServiceConfig: t.Services[name], t: &scratch, key: key{"services", name}, origins: map[string]key{}}
	quiet.extension() // its routes and `publish` leave ports unpublished
	ports := map[cluster.Protocol][]uint16{}
	for _, p := range t.Services[name].Ports {
		quiet.t.notes = nil
		k := quiet.key.at("ports")
		if port, published := quiet.port(p, k); published && !quiet.leavesToIngress(p, k) && port.Port > 0 && port.Port < 1<<16 {
			ports[port.Protocol] = append(ports[port.Protocol], uint16(port.Port))
		}
	}
	for _, protocol := range []cluster.Protocol{cluster.TCP, cluster.UDP} {
		for _, port := range slices.Compact(slices.Sorted(slices.Values(ports[protocol]))) {
			if n := len(rules) - 1; n >= 0 && rules[n].Protocol == protocol && rules[n].Port.Last+1 == port {
				rules[n].Port.Last = port
				continue
			}
			rules = append(rules, cluster.Rule{From: cluster.PeerOutside, Protocol: protocol, Port: cluster.PortRange{First: port, Last: port}})
		}
	}
	return rules
}
