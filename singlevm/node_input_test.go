package singlevm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// A command line about nodes that says nothing sensible is refused in one sentence, whoever gives
// it, and nothing is made.
func TestNodeCommandsRefuseBadInput(t *testing.T) {
	for _, c := range []struct {
		line  string
		words []string
	}{
		{"setup --nodes 17", []string{"--nodes", "from 1 to 16", "17"}},
		{"setup --nodes -1", []string{"--nodes", "from 1 to 16", "-1"}},
		{"setup --nodes 0", []string{"--nodes", "from 1 to 16", "0"}},
		{"setup --nodes 0 --build", []string{"--nodes", "from 1 to 16", "0"}},
		{"setup --nodes two", []string{"--nodes two", "whole number"}},
		{"node stop x", []string{`"x"`, "singlevm node list"}},
		{"node freeze 0", []string{`"0"`, "singlevm node list"}},
		{"node partition 1.5", []string{`"1.5"`, "singlevm node list"}},
		{"node heal -- -1", []string{`"-1"`, "singlevm node list"}},
		{"node remove 99999999999999999999", []string{"99999999999999999999", "singlevm node list"}},
		{"node stop", []string{"N is missing", "singlevm node stop N"}},
		{"node stop 1 2", []string{`"2" is one argument too many`, "singlevm node stop N"}},
		{"node add 2", []string{`"2" is one argument too many`, "singlevm node add"}},
		{"up --nodes 3", []string{"use `singlevm setup`"}},
		{"node explode 1", []string{"explode", "singlevm node"}},
	} {
		t.Run(c.line, func(t *testing.T) {
			directory := filepath.Join(t.TempDir(), "cluster")
			var out, problem strings.Builder
			line := append([]string{"--directory", directory}, strings.Fields(c.line)...)
			if code := Main(t.Context(), "test", line, terminal.Streams{In: strings.NewReader(""), Out: &out, Err: &problem}); code != terminal.ExitUsage {
				t.Errorf("it ended with %d, want %d", code, terminal.ExitUsage)
			}
			if out.Len() > 0 || strings.Count(problem.String(), "\n") != 1 {
				t.Errorf("it says more than a sentence: %s%s", out.String(), problem.String())
			}
			for _, word := range c.words {
				if !strings.Contains(problem.String(), word) {
					t.Errorf("it says nothing of %q: %s", word, problem.String())
				}
			}
			if exists(directory) {
				t.Error("it made the cluster's directory")
			}
		})
	}
}

// What a cluster's nodes do not allow is refused with what to do next, and changes nothing of them.
func TestNodesRefuse(t *testing.T) {
	heal := func(number int) func(context.Context, *Setup) error {
		return func(ctx context.Context, s *Setup) error { return s.Heal(ctx, number) }
	}
	remove := func(number int, force bool) func(context.Context, *Setup) error {
		return func(ctx context.Context, s *Setup) error { return s.RemoveNode(ctx, number, force) }
	}
	breaking := func(number int, wanted fault) func(context.Context, *Setup) error {
		return func(ctx context.Context, s *Setup) error { return s.Break(ctx, number, wanted) }
	}
	add := func(ctx context.Context, s *Setup) error { _, err := s.AddNode(ctx); return err }
	list := func(ctx context.Context, s *Setup) error { _, err := s.Nodes(ctx); return err }
	for _, c := range []struct {
		name  string
		nodes int // of which the second is stopped
		do    func(context.Context, *Setup) error
		class error
		words []string
	}{
		{"no cluster, stop", 0, breaking(1, stopped), cluster.ErrNotFound, []string{"singlevm setup"}},
		{"no cluster, heal", 0, heal(1), cluster.ErrNotFound, []string{"singlevm setup"}},
		{"no cluster, remove", 0, remove(2, true), cluster.ErrNotFound, []string{"singlevm setup"}},
		{"no cluster, add", 0, add, cluster.ErrNotFound, []string{"singlevm setup"}},
		{"no cluster, list", 0, list, cluster.ErrNotFound, []string{"singlevm setup"}},
		{"unknown number, stop", 3, breaking(4, stopped), cluster.ErrNotFound, []string{"no node 4", "singlevm node list"}},
		{"unknown number, heal", 3, heal(4), cluster.ErrNotFound, []string{"no node 4", "singlevm node list"}},
		{"unknown number, remove", 3, remove(4, false), cluster.ErrNotFound, []string{"no node 4", "singlevm node list"}},
		{"heal of a node that has no fault", 3, heal(3), cluster.ErrConflict, []string{"node 3 has no fault", "singlevm node list"}},
		{"a fault of a node that has not joined", 3, breaking(3, frozen), cluster.ErrConflict, []string{"not joined", "singlevm setup"}},
		{"a second fault", 3, breaking(2, frozen), cluster.ErrConflict, []string{"stopped", "singlevm node heal 2"}},
		{"remove of node 1", 3, remove(1, false), nil, []string{"singlevm cleanup", "singlevm node stop 1"}},
		{"remove of node 1 by force", 3, remove(1, true), nil, []string{"singlevm cleanup", "singlevm node stop 1"}},
		{"remove of a stopped node", 3, remove(2, false), cluster.ErrConflict, []string{"stopped", "singlevm node heal 2", "singlevm node remove 2 --force"}},
		{"a 17th node", MaxNodes, add, nil, []string{"16 nodes", "singlevm node remove"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := Layout{filepath.Join(t.TempDir(), "cluster")}
			makeNodes(t, l, c.nodes)
			s, err := New(Config{Directory: l.Root, Programs: t.TempDir()})
			if err != nil {
				t.Fatal(err)
			}
			err = c.do(t.Context(), s)
			if err == nil || c.class != nil && !errors.Is(err, c.class) {
				t.Fatalf("it ended with %v, want class %v", err, c.class)
			}
			for _, word := range append(c.words, "`") {
				if !strings.Contains(err.Error(), word) {
					t.Errorf("it says nothing of %q: %v", word, err)
				}
			}
			if c.nodes == 0 && exists(l.Root) {
				t.Error("it made the directory of a cluster")
			}
			have, err := s.nodes()
			if err != nil || len(have) != c.nodes {
				t.Errorf("%d nodes became %v, %v", c.nodes, have, err)
			}
			for _, n := range have {
				if want := map[int]fault{2: stopped}[n.Number]; n.fault() != want {
					t.Errorf("the fault of node %d is %q, want %q", n.Number, n.fault(), want)
				}
			}
		})
	}
}

// makeNodes makes the directories of so many nodes, of which the second is stopped.
func makeNodes(t *testing.T, l Layout, count int) {
	t.Helper()
	for number := 1; number <= count; number++ {
		n := Node{l, number}
		err := os.MkdirAll(filepath.Join(l.nodes(), strconv.Itoa(number)), 0o700)
		if err == nil && number == 2 {
			err = replaceFile(n.faultFile(), []byte(stopped+"\n"), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
