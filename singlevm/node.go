package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
)

// MaxNodes bounds the launchers on one machine.
const MaxNodes = 16

func badNodes(count int) error {
	return fmt.Errorf("%w: --nodes must be from 1 to %d, it is %d", cluster.ErrInvalid, MaxNodes, count)
}

// Node is one of the cluster's nodes: a launcher with an identity, a directory and a network
// namespace of its own. Nodes share the machine's processors, memory and Docker Engine, and meet on
// the underlay only.
type Node struct {
	Layout Layout
	Number int
}

// home is the node's directory.
func (n Node) home() string { return filepath.Join(n.Layout.nodes(), strconv.Itoa(n.Number)) }

// Files says where the launcher's files are. Those of the first node are where a cluster of one has
// them.
func (n Node) Files() Layout {
	if n.Number == 1 {
		return n.Layout
	}
	return Layout{n.home()}
}

func (n Node) member() install.Member { return install.Member{Directory: n.Files().Root} }
func (n Node) ID() (string, error)    { return n.member().ID() }
func (n Node) Directory() string      { return n.Files().Launcher() }

// daemon returns the name of the node's launcher.
func (n Node) daemon() string { return n.named("launcher") }

// named returns the name of the node's daemon with a role.
func (n Node) named(role string) string {
	if n.Number == 1 {
		return role
	}
	return role + "-" + strconv.Itoa(n.Number)
}

// failing returns the daemons that a fault of the node hits. A lone controller and its scheduler
// run on, because no other could take over.
func (n Node) failing() []string {
	if !n.replicated() {
		return []string{n.daemon()}
	}
	return []string{n.daemon(), n.named("controller"), n.named("scheduler")}
}

// Hostname returns the node's host name: the machine's own for the first node, with the node's
// number for others.
func (n Node) Hostname() (string, error) {
	name, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("the machine's host name: %w", err)
	}
	return numbered(name, n.Number), nil
}

func numbered(hostname string, number int) string {
	if number == 1 {
		return hostname
	}
	short, domain, dotted := strings.Cut(hostname, ".")
	if short += "-" + strconv.Itoa(number); dotted {
		short += "." + domain
	}
	return short
}

// nodes are those that there are, in the order of their numbers.
func (s *Setup) nodes() ([]Node, error) { return s.layout.allNodes() }

func (l Layout) allNodes() ([]Node, error) {
	entries, err := os.ReadDir(l.nodes())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	var found []Node
	for _, entry := range entries {
		if number, err := strconv.Atoi(entry.Name()); err == nil && number > 0 {
			found = append(found, Node{l, number})
		}
	}
	slices.SortFunc(found, func(a, b Node) int { return a.Number - b.Number })
	return found, nil
}

// lockCluster is lock where there must be a cluster: without one it leaves no trace.
func (s *Setup) lockCluster(ctx context.Context) (unlock func(), err error) {
	if !exists(s.layout.nodes()) {
		return nil, noCluster{s.layout}
	}
	return s.lock(ctx)
}

// lockNode finds a node and its id, and locks the cluster until unlock.
func (s *Setup) lockNode(ctx context.Context, number int) (n Node, id string, unlock func(), err error) {
	if unlock, err = s.lockCluster(ctx); err != nil {
		return n, id, nil, err
	}
	if n, err = s.node(number); err == nil {
		id, err = n.ID()
	}
	if err != nil {
		unlock()
	}
	return n, id, unlock, err
}

// node finds a node by its number.
func (s *Setup) node(number int) (Node, error) {
	all, err := s.nodes()
	if err != nil {
		return Node{}, err
	}
	if len(all) == 0 {
		return Node{}, noCluster{s.layout}
	}
	for _, n := range all {
		if n.Number == number {
			return n, nil
		}
	}
	return Node{}, fmt.Errorf("%w: there is no node %d; `%s` shows them", cluster.ErrNotFound, number, s.layout.command("node list"))
}

// wantNodes makes the directories of nodes until there are as many as wanted; those that are there
// stay.
func (s *Setup) wantNodes() ([]Node, error) {
	have, err := s.nodes()
	if err != nil {
		return nil, err
	}
	wanted := max(s.config.Nodes, s.config.Controllers, 1)
	if s.config.Nodes > 0 && s.config.Nodes < len(have) {
		return nil, fmt.Errorf("%w: there are %d nodes already; `%s` removes one", cluster.ErrConflict, len(have), s.layout.command("node remove %d", have[len(have)-1].Number))
	}
	for len(have) < wanted {
		have = append(have, Node{s.layout, freeNumber(have)})
	}
	for _, n := range have {
		for _, directory := range []string{n.home(), n.Directory(), n.Files().PKI()} {
			if err := os.MkdirAll(directory, 0o700); err != nil {
				return nil, fmt.Errorf("make the directory of node %d: %w", n.Number, err)
			}
		}
	}
	slices.SortFunc(have, func(a, b Node) int { return a.Number - b.Number })
	return have, nil
}

// freeNumber is the lowest number that no node has.
func freeNumber(have []Node) int {
	for number := 1; ; number++ {
		if !slices.ContainsFunc(have, func(n Node) bool { return n.Number == number }) {
			return number
		}
	}
}

// daemons are those that should run for a node.
func (n Node) daemons() (wanted []supervise.Daemon, err error) {
	if !n.member().Joined() {
		return nil, nil
	}
	all, err := n.member().Daemons(n.Layout.program("ciao"))
	for _, d := range all {
		switch d.Name {
		case "scheduler":
			d.Name, d.After = n.named(d.Name), []string{"gateway"}
		case "controller":
			d.Name, d.After = n.named(d.Name), []string{n.named("scheduler")}
		case "launcher":
			d.Name, d.Summary, d.After = n.daemon(), "node "+strconv.Itoa(n.Number), []string{"scheduler", "dhcp"}
			if n.Layout.Ceph().Created() {
				d.Command, d.After = n.InGroup(d.Command), append(d.After, "ceph-osd")
			}
		case "web":
			if n != n.Layout.webNode() {
				continue
			}
		}
		if n.fault() != stopped || !slices.Contains(n.failing(), d.Name) {
			wanted = append(wanted, d)
		}
	}
	return wanted, err
}

// knownNodes returns the cluster's nodes by their ids, without those that have not reported yet.
func (s *Setup) knownNodes(ctx context.Context) (map[string]api.Node, error) {
	operator, err := s.layout.operator()
	if err != nil {
		return nil, err
	}
	defer operator.Close()
	known, err := operator.Nodes(ctx, "")
	if err != nil {
		return nil, err
	}
	byID := make(map[string]api.Node)
	for _, one := range known {
		if slices.Contains(one.Roles, cluster.Network) {
			byID[one.ID] = one
		}
	}
	return byID, nil
}

func stateText(state cluster.NodeState) string {
	if state == "" {
		return "not connected yet"
	}
	return string(state)
}
