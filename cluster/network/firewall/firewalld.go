package firewall

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/ciaocloud/ciao/cluster"
)

// firewalld drops what its zones do not allow, whatever others accept. Its zone trusted allows
// everything. Our interface is in that zone as long as firewalld runs. A reload forgets that, and
// the next Apply repeats it.
const zone = "trusted"

// firewalldLimit is how long firewalld may take to answer.
const firewalldLimit = 20 * time.Second

func (g *Gateway) joinZone(ctx context.Context) error {
	if g.isTrusted() || !firewalldRuns(ctx) {
		return nil
	}
	if _, err := firewalld(ctx, "--zone="+zone, "--query-interface="+g.config.Interface); err == nil {
		return nil
	}
	was, err := g.load()
	if err != nil {
		return err
	}
	was.Zone = true
	if err := g.store(was); err != nil {
		return err
	}
	if out, err := firewalld(ctx, "--zone="+zone, "--change-interface="+g.config.Interface); err != nil {
		return fmt.Errorf("put %s into firewalld's zone %s: %w: %w: %s", g.config.Interface, zone, cluster.ErrUnavailable, err, out)
	}
	return nil
}

// zoneDispatch lists, for each generation of firewalld, the chain that sends incoming packets to
// their zone, and the target for the zone trusted (firewalld's src/firewall/core/nftables.py).
var zoneDispatch = map[string]string{
	"filter_INPUT_ZONES":    "filter_IN_" + zone,              // 1.x
	"filter_INPUT_POLICIES": "filter_IN_" + zone,              // since 2.0
	"filter_INPUT_dispatch": "filter_IN_" + zone + "_to_HOST", // 2.5
}

// isTrusted reads firewalld's nftables rules, because asking firewall-cmd takes a third of a second
// of CPU time. It is false if firewalld does not run, or uses iptables.
func (g *Gateway) isTrusted() bool {
	conn, err := nftables.New()
	if err != nil {
		return false
	}
	table := &nftables.Table{Name: "firewalld", Family: nftables.TableFamilyINet}
	for chain, target := range zoneDispatch {
		rules, _ := conn.GetRules(table, &nftables.Chain{Name: chain}) // a missing chain has no rules
		if slices.ContainsFunc(rules, func(rule *nftables.Rule) bool { return dispatches(rule, g.config.Interface, target) }) {
			return true
		}
	}
	return false
}

// dispatches reports whether a rule sends an interface's packets to a chain.
func dispatches(rule *nftables.Rule, link, chain string) bool {
	var from, to string
	for _, part := range rule.Exprs {
		switch part := part.(type) {
		case *expr.Cmp:
			from = string(bytes.TrimRight(part.Data, "\x00"))
		case *expr.Verdict:
			to = part.Chain
		}
	}
	return from == link && to == chain
}

func (g *Gateway) leaveZone(ctx context.Context) error {
	was, err := g.load()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || !was.Zone || !firewalldRuns(ctx) {
		return err
	}
	if _, err := firewalld(ctx, "--zone="+zone, "--query-interface="+g.config.Interface); err != nil {
		return nil
	}
	if out, err := firewalld(ctx, "--zone="+zone, "--remove-interface="+g.config.Interface); err != nil {
		return fmt.Errorf("remove %s from firewalld's zone %s: %w: %w: %s", g.config.Interface, zone, cluster.ErrUnavailable, err, out)
	}
	return nil
}

func firewalldRuns(ctx context.Context) bool {
	_, err := firewalld(ctx, "--state")
	return err == nil
}

func firewalld(ctx context.Context, arguments ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, firewalldLimit)
	defer cancel()
	out, err := exec.CommandContext(ctx, "firewall-cmd", arguments...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}
