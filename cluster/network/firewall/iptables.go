package firewall

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-iptables/iptables"

	"github.com/ciaocloud/ciao/cluster"
)

// The chains that decide what is forwarded: the one that Docker leaves to its users and neither
// flushes nor reorders, and the built-in one; and the chain that decides what the machine itself
// receives.
const (
	dockerUser = "DOCKER-USER"
	forward    = "FORWARD"
	input      = "INPUT"
	filter     = "filter"
)

// iptablesWait is how many seconds to wait for others who are changing the tables.
const iptablesWait = 10

// chains are the lines of `iptables -S` by chain: its policy or -N, and its rules.
type chains map[string][]string

// marked are the rules that have one comment. They are written as `iptables -S` prints them.
type marked struct {
	mark string
	ipv6 bool // they are in ip6tables as well
}

// markPrefix begins the comment of every rule of ciao's.
const markPrefix = "ciao/"

// programs are the commands for each family. On a machine without iptables, iptables blocks nothing
// either.
func (m marked) programs() map[string]iptables.Protocol {
	all := map[string]iptables.Protocol{"iptables": iptables.ProtocolIPv4}
	if m.ipv6 {
		all["ip6tables"] = iptables.ProtocolIPv6
	}
	maps.DeleteFunc(all, func(program string, _ iptables.Protocol) bool {
		_, err := exec.LookPath(program)
		return err != nil
	})
	return all
}

// readChains reads the whole table at once. Docker changes it with every container, so it is read
// every time.
func readChains(program string) (chains, error) {
	var complaint bytes.Buffer
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute+iptablesWait*time.Second)
	defer cancel()
	command := exec.CommandContext(ctx, program, "-w", strconv.Itoa(iptablesWait), "-t", filter, "-S")
	command.Stderr = &complaint
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("list the rules of %s: %w: %w: %s", program, cluster.ErrUnavailable, err, bytes.TrimSpace(complaint.Bytes()))
	}
	found := chains{}
	for line := range strings.Lines(string(out)) {
		if fields := strings.Fields(line); len(fields) > 1 {
			found[fields[1]] = append(found[fields[1]], strings.TrimSpace(line))
		}
	}
	return found, nil
}

// setRules makes our rules in each chain as wanted.
func (m marked) setRules(wanted func(chains) map[string][][]string) error {
	for program, family := range m.programs() {
		have, err := readChains(program)
		if err != nil {
			return err
		}
		want := wanted(have)
		for _, name := range []string{dockerUser, forward, input} {
			rules := slices.DeleteFunc(have[name], func(line string) bool { return !strings.HasPrefix(line, "-A") })
			if m.first(rules, want[name]) {
				continue
			}
			tables, err := iptables.New(iptables.IPFamily(family), iptables.Timeout(iptablesWait))
			if err != nil {
				return fmt.Errorf("look for the program %s: %w: %w", program, cluster.ErrUnavailable, err)
			}
			if err := m.replace(tables, name, rules, want[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// unlessOpen returns no rules for a built-in chain that accepts everything and has no other rules.
func unlessOpen(lines []string, rules [][]string) [][]string {
	if slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, "-A") && !isCiaos(line) }) {
		return rules
	}
	if slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, "-P") && !strings.HasSuffix(line, " ACCEPT") }) {
		return rules
	}
	return nil
}

func (m marked) accepting(match ...string) []string {
	return append(match, "-m", "comment", "--comment", m.mark, "-j", "ACCEPT")
}

func (m marked) isOurs(line string) bool {
	return slices.Contains(strings.Fields(line), m.mark) || strings.Contains(line, `"`+m.mark+`"`)
}

// replace makes our rules the first of a chain, in order. It deletes our old rules only after the
// new ones are there, so that nothing is refused in between.
func (m marked) replace(tables *iptables.IPTables, chain string, lines []string, rules [][]string) error {
	for i, rule := range rules {
		if err := tables.Insert(filter, chain, i+1, rule...); err != nil {
			return fmt.Errorf("add our rule to %s: %w: %w", chain, cluster.ErrUnavailable, err)
		}
	}
	return m.deleteOld(tables, chain, lines, len(rules))
}

// first reports whether the chain has exactly these rules of ours, before all that are not ciao's.
// Rules with another mark of ciao's do not count, or their owners would take turns at being first.
func (m marked) first(lines []string, rules [][]string) bool {
	lines = slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return isCiaos(line) && !m.isOurs(line) })
	for i, line := range lines {
		if m.isOurs(line) != (i < len(rules)) || i < len(rules) && !slices.Equal(strings.Fields(strings.ReplaceAll(line, `"`, ""))[2:], rules[i]) {
			return false
		}
	}
	return len(lines) >= len(rules)
}

func isCiaos(line string) bool {
	return strings.Contains(strings.ReplaceAll(line, `"`, ""), "--comment "+markPrefix)
}

// deleteOld deletes our old rules, beginning with the last. The new rules have moved them down.
func (m marked) deleteOld(tables *iptables.IPTables, chain string, lines []string, inserted int) error {
	for i, line := range slices.Backward(lines) {
		if !m.isOurs(line) {
			continue
		}
		if err := tables.DeleteById(filter, chain, i+1+inserted); err != nil {
			return fmt.Errorf("delete our rule from %s: %w: %w", chain, cluster.ErrUnavailable, err)
		}
	}
	return nil
}
