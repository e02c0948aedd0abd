package compose

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
	"github.com/ciaocloud/ciao/internal/require"
)

// policyOf gives each service two instances, and returns them by its Compose name.
func policyOf(t *testing.T, p *Project) (securitygroup.Policy, map[string][2]securitygroup.End) {
	t.Helper()
	require.NoError(t, p.Isolation.Problem)
	groups := map[string]cluster.SecurityGroup{}
	for _, g := range p.Files.SecurityGroups {
		if _, twice := groups[g.Name]; twice {
			t.Fatalf("there are two groups %s", g.Name)
		}
		groups[g.Name] = cluster.SecurityGroup{Name: g.Name, Project: g.Project, Inbound: g.Inbound, Outbound: g.Outbound}
		require.NoError(t, groups[g.Name].Validate())
	}
	members, ends := map[string][]netip.Addr{}, map[string][2]securitygroup.End{}
	for n, w := range p.Files.Workloads {
		require.NoError(t, w.Spec.Validate())
		a, b := netip.AddrFrom4([4]byte{172, 16, 1, byte(n)}), netip.AddrFrom4([4]byte{172, 16, 2, byte(n)})
		ends[p.Files.Services[n].Aliases[0]] = [2]securitygroup.End{{Address: a}, {Address: b}}
		for _, name := range w.Spec.SecurityGroups {
			members[name] = append(members[name], a, b)
		}
	}
	return securitygroup.New(members, func(name string) (cluster.SecurityGroup, bool) { g, ok := groups[name]; return g, ok }, nil), ends
}

// In Docker, containers reach each other if they share a network, and the outside if one of their
// networks is not internal. ciao differs on purpose in two ways: services that are not isolated
// reach each other, and published ports work on internal networks.
func TestIsolationAgreesWithDocker(t *testing.T) {
	outside := securitygroup.End{Address: netip.MustParseAddr("192.0.2.1"), Outside: true}
	stranger := securitygroup.End{Address: netip.MustParseAddr("172.16.3.1")}
	type planned struct {
		name     string
		networks []int
		isolated bool
		ports    []uint16
	}
	kinds := map[string]bool{}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 47))
		count, density, closed := 1+random.IntN(8), random.Float64(), 0.4+random.Float64()
		internal := make([]bool, 1+random.IntN(14))
		if seed == 0 { // s0 is on more networks than one group has rules for
			count, density, closed, internal = 40, 0, 1, make([]bool, 60)
		}
		// The names are too long, and pairs of them differ only in punctuation.
		network := func(n int) string {
			return fmt.Sprintf("%s%c%d", strings.Repeat("n", int(seed%2)*70+1), "_-"[n%2], n/2)
		}
		text := "name: " + strings.Repeat("p", 1+int(seed%3)*20) + "\nnetworks:\n"
		for n := range internal {
			internal[n] = random.Float64() < closed
			text += fmt.Sprintf("  %s: {internal: %t}\n", network(n), internal[n])
		}
		text += "services:\n"
		var services []planned
		for n := range count {
			s := planned{name: fmt.Sprint("s", n), isolated: true}
			var networks, ports []string
			for k, other := range random.Perm(len(internal)) {
				if k == 0 || seed == 0 && n == 0 || random.Float64() < density*density {
					s.networks, networks, s.isolated = append(s.networks, other), append(networks, network(other)), s.isolated && internal[other]
				}
			}
			for k := range []int{0, 0, 1, 5}[random.IntN(4)] {
				s.ports = append(s.ports, uint16(80+k+k/2))
				ports = append(ports, fmt.Sprintf(`"%d:%d"`, 1000+10*n+k, s.ports[k]))
			}
			services = append(services, s)
			text += fmt.Sprintf("  %s: {image: x, networks: [%s], ports: [%s]}\n", s.name, strings.Join(networks, ", "), strings.Join(ports, ", "))
		}
		p := load(t, files{"compose.yaml": text}.write(t))
		for _, g := range p.Files.SecurityGroups {
			kind, _, _ := strings.Cut(strings.TrimPrefix(g.Name, p.Name+"--"), "-")
			kinds[kind], kinds["continued"] = true, kinds["continued"] || strings.HasSuffix(g.Name, "--2")
		}
		policy, ends := policyOf(t, p)
		check := func(what string, from, to securitygroup.End, want func(cluster.Protocol, uint16) bool) {
			for _, protocol := range []cluster.Protocol{cluster.TCP, cluster.UDP, cluster.ICMP} {
				for port := uint16(80); port < 88 && (from.Outside || port == 80); port++ {
					if got := policy.Allows(from, to, protocol, port); got != want(protocol, port) {
						t.Fatalf("seed %d: %s, %s/%d: allowed is %t in\n%s", seed, what, protocol, port, got, text)
					}
				}
			}
		}
		for _, a := range services {
			own := ends[a.name][0]
			open := func(cluster.Protocol, uint16) bool { return !a.isolated }
			check(a.name+" to the outside", own, outside, open)
			check(a.name+" to another project", own, stranger, open)
			check("another project to "+a.name, stranger, own, open)
			check("the outside to "+a.name, outside, own, func(protocol cluster.Protocol, port uint16) bool {
				return !a.isolated || protocol == cluster.TCP && slices.Contains(a.ports, port)
			})
			if policy.Confined()[own.Address] != a.isolated {
				t.Fatalf("seed %d: %s resolves outside names: %t, in\n%s", seed, a.name, a.isolated, text)
			}
			for _, b := range services { // including a's other replica
				share := slices.ContainsFunc(a.networks, func(n int) bool { return slices.Contains(b.networks, n) })
				check(a.name+" to "+b.name, own, ends[b.name][1], func(cluster.Protocol, uint16) bool { return share || !a.isolated && !b.isolated })
			}
		}
	}
	for _, kind := range []string{"internal", "peers", "service", "ports", "continued"} {
		if !kinds[kind] {
			t.Errorf("no layout has a group of the kind %s", kind)
		}
	}
}

func TestIsolationOfSpecialNetworks(t *testing.T) {
	p := load(t, files{"compose.yaml": `
services:
  db: {image: x, ports: ["127.0.0.1:1:1", "53:53/udp"], x-ciao: {security_groups: [updates]}}
  bridged: {image: x, network_mode: bridge}
  proxy: {image: x, networks: [default, theirs]}
  debug: {image: x, profiles: [debug]}
networks: {default: {internal: true}, theirs: {external: true}}
x-ciao: {security_groups: [{name: updates, outbound: [{to: outside, port: 443}]}]}
`}.write(t))
	if got, want := fmt.Sprint(p.Isolation.Groups), "map[shop-bridged:[] shop-db:[shop--internal-default shop--ports-db] "+
		"shop-debug:[shop--internal-default] shop-proxy:[shop--peers-default]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	policy, ends := policyOf(t, p)
	db, outside := ends["db"][0], securitygroup.End{Address: netip.MustParseAddr("192.0.2.1"), Outside: true}
	if !policy.Allows(db, outside, cluster.TCP, 443) || policy.Allows(db, outside, cluster.TCP, 80) {
		t.Error("the user's group must add its rule, and no more")
	}
	if !policy.Allows(outside, db, cluster.UDP, 53) || policy.Allows(outside, db, cluster.TCP, 1) {
		t.Error("only the port that is published must be open")
	}
	p.LeaveOpen()
	if got := specOf(t, p, "db").SecurityGroups; !slices.Equal(got, []string{"updates"}) || len(p.Files.SecurityGroups) != 1 {
		t.Errorf("an open project has %v, and its db %v", p.Files.SecurityGroups, got)
	}
}

func TestUnpublishedPortsStayClosed(t *testing.T) {
	p := load(t, files{"compose.yaml": `
services:
  hidden: {image: x, ports: ["9002:80"], x-ciao: {publish: false}}
  routed: {image: x, ports: ["80:80"], x-ciao: {host: a.example.org}}
  inactive: {image: x, profiles: [debug], ports: ["80:80"], x-ciao: {host: b.example.org}}
  both: {image: x, ports: ["80:80", "2222:22"], x-ciao: {host: c.example.org}}
networks: {default: {internal: true}}
`}.write(t))
	var open []string
	for _, g := range p.Files.SecurityGroups {
		if strings.Contains(g.Name, "--ports-") {
			open = append(open, fmt.Sprint(g.Name, g.Inbound.Allow))
		}
	}
	if got, want := strings.Join(open, " "), "shop--ports-both[from outside tcp/22]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSecurityGroupRefusals(t *testing.T) {
	wantLines(t, refusalOf(t, files{"compose.yaml": `services:
  a: {image: x, x-ciao: {security_groups: [shop--peers-back]}}
  b: {image: x, x-ciao: {security_groups: [Web]}}
x-ciao: {security_groups: [{name: web, inbound: [{from: any, prot: tcp}]}]}
`}.write(t)), "compose.yaml:2: …is reserved", "compose.yaml:3: …is not the name of a security group", "compose.yaml:4: …prot")

	// This one must not keep an open project from being deployed.
	p := load(t, files{"compose.yaml": `services:
  a: {image: x, x-ciao: {security_groups: [a, b, c, d, e, f, g, h]}}
networks: {default: {internal: true}}
`}.write(t))
	wantLines(t, []string{fmt.Sprint(p.Isolation.Problem)}, "compose.yaml:2: services.a: isolation needs 9 security groups")
}
