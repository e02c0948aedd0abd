package securitygroup

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	maxWarnings = 20
	sshPort     = 22
)

// Warnings lists likely mistakes in the named groups of a tenant, in the workloads that use those
// groups, and in the named workloads.
func Warnings(r store.Reader, tenant string, groups []string, workloads map[string]bool) (warnings []string) {
	all := groupsOf(r, tenant)
	if len(all) == 0 {
		return nil
	}
	own := ownPrefixes(r, tenant)
	for _, name := range groups {
		warnings = append(warnings, ruleWarnings(all[name], all, own)...)
	}
	concerned := map[string]cluster.WorkloadSpec{}
	for w := range state.Workloads.List(r, tenant) {
		named := workloads[w.Name] || workloads[w.ID]
		affected := w.Tenant == tenant && slices.ContainsFunc(w.Spec.SecurityGroups, func(name string) bool { return slices.Contains(groups, name) })
		if _, hidden := concerned[w.Name]; !hidden && (named || affected) { // the tenant's own come first
			concerned[w.Name] = w.Spec
		}
	}
	for _, name := range slices.Sorted(maps.Keys(concerned)) {
		if len(warnings) <= maxWarnings {
			warnings = append(warnings, workloadWarnings(name, concerned[name], all)...)
		}
	}
	if len(warnings) > maxWarnings {
		warnings = append(warnings[:maxWarnings], "there are more warnings about security groups")
	}
	return warnings
}

// ownPrefixes are those of a tenant's subnets, and the one that its first subnet will have.
func ownPrefixes(r store.Reader, tenant string) (prefixes []netip.Prefix) {
	if t := state.Tenants.Peek(r, tenant); t != nil {
		prefixes = append(prefixes, netip.PrefixFrom(cluster.TenantRange.Addr(), t.SubnetBits))
	}
	for subnet := range state.Subnets.By(r, state.ByTenant, tenant) {
		prefixes = append(prefixes, subnet.Prefix, subnet.Prefix6)
	}
	return prefixes
}

func ruleWarnings(g cluster.SecurityGroup, all map[string]cluster.SecurityGroup, own []netip.Prefix) (warnings []string) {
	for _, name := range peersOf(g) {
		if _, exists := all[name]; !exists {
			warnings = append(warnings, fmt.Sprintf(
				"security group %s has a rule for group %s, which does not exist, so the rule allows nothing; create that group, or correct the name", g.Name, name))
		}
	}
	for _, rule := range slices.Concat(g.Inbound.Allow, g.Outbound.Allow) {
		if prefix, ok := rule.Prefix(); ok && meansInstances(prefix, own) {
			warnings = append(warnings, fmt.Sprintf(
				"security group %s has the rule %q, but a prefix never matches the instances of the subnet; name their group, or write subnet", g.Name, rule))
		}
	}
	return warnings
}

// meansInstances reports whether a prefix seems intended to match the tenant's instances, unlike a
// wider one such as 0.0.0.0/0.
func meansInstances(prefix netip.Prefix, own []netip.Prefix) bool {
	const siteBits6 = 48
	widest := cluster.TenantRange.Bits()
	if prefix.Addr().Is6() {
		widest = siteBits6
	}
	return prefix.Bits() >= widest && slices.ContainsFunc(own, prefix.Overlaps)
}

// workloadWarnings names the groups that a workload lacks, or else its ports that are closed to the
// outside.
func workloadWarnings(workload string, spec cluster.WorkloadSpec, all map[string]cluster.SecurityGroup) (warnings []string) {
	var restricting string
	var rules []cluster.Rule // that can match an outside address
	for _, name := range spec.SecurityGroups {
		g, exists := all[name]
		if !exists {
			return []string{fmt.Sprintf("workload %s needs security group %s, which does not exist; create it before any instance", workload, name)}
		}
		if !g.Inbound.IsZero() {
			restricting = cmp.Or(restricting, name)
		}
		for _, rule := range g.Inbound.Allow {
			if _, isGroup := rule.Group(); !isGroup && rule.Peer() != cluster.PeerSubnet {
				rules = append(rules, rule)
			}
		}
	}
	if restricting == "" {
		return nil
	}
	check := func(what string, protocol cluster.Protocol, first, count int) {
		for port := first; port < first+count; port++ {
			if !slices.ContainsFunc(rules, func(rule cluster.Rule) bool { return covers(rule, protocol, uint16(port)) }) {
				warnings = append(warnings, fmt.Sprintf("workload %s %s port %d/%s, but no rule allows it from outside; add %s to inbound of security group %s",
					workload, what, port, protocol, written("from", cluster.PeerOutside, protocol, uint16(port)), restricting))
				return
			}
		}
	}
	for _, p := range spec.Ports {
		check("publishes", cmp.Or(p.Protocol, cluster.TCP), p.Port, p.Count())
	}
	if spec.Kind == cluster.KindVM && (len(spec.SSHKeys) > 0 || spec.LoginUser() != "") {
		check("has SSH on", cluster.TCP, sshPort, 1)
	}
	return slices.Compact(warnings)
}

func covers(rule cluster.Rule, protocol cluster.Protocol, port uint16) bool {
	return (rule.Transport() == "" || rule.Transport() == protocol) && rule.Port.Contains(port)
}

// written formats a rule in a manifest's syntax.
func written(key, peer string, protocol cluster.Protocol, port uint16) string {
	if address, err := netip.ParseAddr(peer); err == nil && address.Is6() {
		peer = `"` + peer + `"`
	}
	switch protocol {
	case cluster.TCP:
		return fmt.Sprintf("{%s: %s, port: %d}", key, peer, port)
	case cluster.ICMP:
		return fmt.Sprintf("{%s: %s, protocol: icmp}", key, peer)
	}
	return fmt.Sprintf("{%s: %s, protocol: %s, port: %d}", key, peer, protocol, port)
}
