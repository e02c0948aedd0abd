package firewall

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Ports keeps ports of a machine open in its firewall: iptables, and so ufw, and firewalld. Call
// its methods one at a time, and not while one of a Gateway runs, because both find their rules by
// position.
type Ports struct {
	Cluster   string
	Interface string   // on which they are open
	Open      []string // such as 8890/udp
	Siblings  []string // those of Open that the machine's own CNCIs reach, by their links to it
	// Tunnel is a WireGuard device, on which VXLAN's port is open too; empty is none.
	Tunnel    string
	State     string // file that lists what firewalld was told
	Namespace string // path of the machine's network namespace; empty is the process's own

	settled string // firewalld's rules and the ports when it was last asked
}

// Apply opens the ports, or repairs that, and closes those that are not wanted any more.
func (p *Ports) Apply(ctx context.Context) error {
	return cluster.Wrap(p.set(ctx, p.Open), "open %s in the machine's firewall", strings.Join(p.Open, ", "))
}

// Remove takes back what Apply did. It needs neither Interface nor Open.
func (p *Ports) Remove(ctx context.Context) error {
	p.settled = ""
	return cluster.Wrap(p.set(ctx, nil), "close the cluster's ports in the machine's firewall")
}

func (p *Ports) set(ctx context.Context, ports []string) error {
	return netns.InsidePath(p.Namespace, func() error {
		_, noIPv6 := os.Stat(settings6)
		ours := marked{mark: markPrefix + p.Cluster + "/ports", ipv6: noIPv6 == nil}
		var rules [][]string
		for _, port := range ports {
			number, protocol, _ := strings.Cut(port, "/")
			rules = append(rules, ours.accepting("-i", p.Interface, "-p", protocol, "-m", protocol, "--dport", number))
			if slices.Contains(p.Siblings, port) {
				rules = append(rules, ours.accepting("-i", "cw+", "-p", protocol, "-m", protocol, "--dport", number))
			}
		}
		if p.Tunnel != "" && len(ports) > 0 {
			rules = append(rules, ours.accepting("-i", p.Tunnel, "-p", "udp", "-m", "udp", "--dport", strconv.Itoa(cluster.VXLANPort)))
		}
		return errors.Join(ours.setRules(func(have chains) map[string][][]string {
			return map[string][][]string{input: unlessOpen(have[input], rules)}
		}), p.tellFirewalld(ctx, ports))
	})
}

// zonePort is a port that ciao has opened in a zone of firewalld. Such ports cannot be marked, and
// one that the operator has opened must stay, so a file lists ours.
type zonePort struct {
	Zone string `json:"zone"`
	Port string `json:"port"`
}

// tellFirewalld asks firewalld only after its rules have changed, because that is expensive.
func (p *Ports) tellFirewalld(ctx context.Context, ports []string) error {
	rules, err := firewalldInput()
	asked := rules + p.Tunnel + strings.Join(ports, " ")
	if err != nil || rules == "" || asked == p.settled || len(ports) == 0 && !firewalldRuns(ctx) {
		return err
	}
	wanted, err := inZones(ctx, p.Interface, ports)
	if err == nil && p.Tunnel != "" && len(ports) > 0 {
		var inner []zonePort
		if inner, err = inZones(ctx, p.Tunnel, []string{fmt.Sprint(cluster.VXLANPort, "/udp")}); err == nil && !slices.Contains(wanted, inner[0]) {
			wanted = append(wanted, inner...)
		}
	}
	if err != nil {
		return err
	}
	ours, err := p.closeOthers(ctx, wanted)
	opened := false
	for len(wanted) > 0 && err == nil {
		zone := wanted[0].Zone
		inZone := slices.DeleteFunc(slices.Clone(wanted), func(one zonePort) bool { return one.Zone != zone })
		var more bool
		ours, more, err = p.openMissing(ctx, ours, inZone)
		opened, wanted = opened || more, wanted[len(inZone):]
	}
	if err == nil {
		p.settled = asked
	}
	if opened { // a reload would bring the same rules back, without our ports
		p.settled = ""
	}
	return err
}

// inZones places ports in the zone of a link.
func inZones(ctx context.Context, link string, ports []string) (placed []zonePort, err error) {
	if len(ports) == 0 {
		return nil, nil
	}
	zone, err := firewalld(ctx, "--get-zone-of-interface="+link)
	if err != nil {
		zone, err = firewalld(ctx, "--get-default-zone")
	}
	if err != nil {
		return nil, fmt.Errorf("ask firewalld for the zone of %s: %w: %w: %s", link, cluster.ErrUnavailable, err, zone)
	}
	for _, port := range ports {
		placed = append(placed, zonePort{zone, port})
	}
	return placed, nil
}

// closeOthers closes our ports that are not wanted, and returns the rest.
func (p *Ports) closeOthers(ctx context.Context, wanted []zonePort) (kept []zonePort, err error) {
	data, err := os.ReadFile(p.State)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var ours []zonePort
	if err == nil {
		err = json.Unmarshal(data, &ours)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; remove it, and reload firewalld", p.State, err)
	}
	for _, one := range ours {
		if slices.Contains(wanted, one) {
			kept = append(kept, one)
		} else if out, err := firewalld(ctx, "--zone="+one.Zone, "--remove-port="+one.Port); err != nil && !strings.Contains(out, "INVALID_ZONE") {
			return nil, fmt.Errorf("close %s in firewalld's zone %s: %w: %w: %s", one.Port, one.Zone, cluster.ErrUnavailable, err, out)
		}
	}
	return kept, statefile.WriteJSON(p.State, kept, true)
}

// openMissing opens those of the wanted ports that are closed; all are in one zone. It first adds
// them to ours and saves that list, so that a crash cannot leave an unrecorded port open.
func (p *Ports) openMissing(ctx context.Context, ours, wanted []zonePort) (_ []zonePort, opened bool, err error) {
	arguments := []string{"--zone=" + wanted[0].Zone}
	open, err := firewalld(ctx, arguments[0], "--list-ports")
	if err != nil {
		return ours, false, fmt.Errorf("ask firewalld for its ports: %w: %w: %s", cluster.ErrUnavailable, err, open)
	}
	for _, one := range wanted {
		if covers(open, one.Port) {
			continue
		}
		arguments = append(arguments, "--add-port="+one.Port)
		if !slices.Contains(ours, one) {
			ours = append(ours, one)
		}
	}
	if len(arguments) == 1 {
		return ours, false, nil
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(p.State), 0o755), statefile.WriteJSON(p.State, ours, true)); err != nil {
		return ours, false, err
	}
	if out, err := firewalld(ctx, arguments...); err != nil {
		return ours, false, fmt.Errorf("firewall-cmd %s: %w: %w: %s", strings.Join(arguments, " "), cluster.ErrUnavailable, err, out)
	}
	return ours, true, nil
}

// covers says whether a list such as "22/tcp 1025-65535/udp" has a port.
func covers(list, port string) bool {
	parse := func(text string) (low, high int, protocol string) {
		numbers, protocol, _ := strings.Cut(text, "/")
		_, _ = fmt.Sscanf(numbers, "%d-%d", &low, &high) // a single port ends early
		return low, max(low, high), protocol
	}
	number, _, wanted := parse(port)
	return slices.ContainsFunc(strings.Fields(list), func(entry string) bool {
		low, high, protocol := parse(entry)
		return protocol == wanted && low <= number && number <= high
	})
}

// firewalldInput is a text that changes with firewalld's rules for what the machine receives. It is
// empty if firewalld does not run, or uses iptables, where our own rules come first.
func firewalldInput() (string, error) {
	conn, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return "", err
	}
	defer conn.CloseLasting()
	all, err := conn.ListChainsOfTableFamily(nftables.TableFamilyINet)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	for _, chain := range all {
		if chain.Table.Name != "firewalld" || !strings.HasPrefix(chain.Name, "filter_IN") {
			continue
		}
		rules, err := conn.GetRules(chain.Table, chain) // it fails during a reload, which is a change
		fmt.Fprintln(&text, chain.Name, err)
		for _, rule := range rules {
			fmt.Fprintln(&text, rule.Handle)
		}
	}
	return text.String(), nil
}
