package data

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Moves lists the tests of moves, which need two nodes.
func Moves() bat.Suite {
	suite := bat.Suite{Name: "move", Summary: "instances move to other nodes with their data"}
	suite.Tests = append(forEachKind(moveTest), bat.Test{
		Name:        "Cancel",
		Summary:     "A move can be cancelled while it copies.",
		Description: "Moves a container under a low bandwidth limit, and cancels the move.",
		Expected:    "The container has kept running on its node, and has its data.",
		Timeout:     testTime,
		Run:         cancelMove,
	})
	return suite
}

var moveTest = perKind("", move, "A move takes %s to another node and back.",
	"Writes, moves the instance to a node that the cluster chooses, writes again, and moves it back.",
	"The instance keeps its id and addresses, and has the last write. A VM does not restart.")

// needTwoNodes skips the test unless two ready nodes run its kind of instance.
func needTwoNodes(ctx context.Context, t *bat.T) {
	nodes := slices.DeleteFunc(t.Nodes(ctx, cluster.Compute), func(n api.Node) bool {
		return n.State != cluster.NodeReady || !slices.Contains(n.Kinds, t.Kind)
	})
	if len(nodes) < 2 {
		t.Skipf("it needs 2 ready nodes that run instances of kind %s, and the cluster has %d", t.Kind, len(nodes))
	}
}

func move(ctx context.Context, t *bat.T) {
	needTwoNodes(ctx, t)
	db := newStore(ctx, t, "monday")
	away := db.move(ctx)
	away.has(ctx, "monday", "after the move")
	away.write(ctx, "tuesday")
	back := away.move(ctx, "--to", db.Node)
	if back.Node != db.Node {
		t.Errorf("the instance is on node %s, expected %s", back.Node, db.Node)
	}
	back.has(ctx, "tuesday", "after the move back")
}

// move returns the instance on its new node.
func (s store) move(ctx context.Context, flags ...string) store {
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	boot := s.run(ctx, bootID)
	said := s.t.Ciao(ctx, s.tenant.ID, append([]string{"move", s.Name, "--wait"}, flags...)...)
	if slices.ContainsFunc(s.moves(ctx), func(m api.Move) bool { return m.Cause == cluster.CauseNotLive }) {
		s.t.Skipf("the nodes differ too much for a live migration: %s", said.Err)
	}
	said.Works(s.t, "move the instance")
	now := s.named(ctx, s.Name)
	if now.ID != s.ID || now.Node == s.Node || !slices.Equal(now.Addresses, s.Addresses) {
		s.t.Fatalf("instance %s at %v on node %s has become %s at %v on node %s", s.ID, s.Addresses, s.Node, now.ID, now.Addresses, now.Node)
	}
	if s.Kind == cluster.KindVM && now.run(ctx, bootID) != boot {
		s.t.Errorf("the guest has restarted")
	}
	return now
}

func (s store) moves(ctx context.Context) []api.Move {
	all, err := s.tenant.API.Moves(ctx)
	s.t.Need(err, "list moves")
	return all
}

func cancelMove(ctx context.Context, t *bat.T) {
	needTwoNodes(ctx, t)
	db := newStore(ctx, t, "monday")
	db.run(ctx, "head -c 3000000 /dev/urandom >/mnt/noise")
	reaches := func(phase cluster.MovePhase) {
		t.Poll(ctx, testTime, "the move is "+string(phase), func(ctx context.Context) (bool, string) {
			all := db.moves(ctx)
			return len(all) == 1 && all[0].Phase == phase, fmt.Sprintf("%+v", all)
		})
	}
	db.ciao(ctx, "move", "db", "--bandwidth", "64KiB")
	reaches(cluster.MoveCopying)
	db.ciao(ctx, "move", "db", "--cancel")
	reaches(cluster.MoveCancelled)
	db.undisturbed(ctx, "the cancelled move")
	db.has(ctx, "monday", "after the cancelled move")
}
