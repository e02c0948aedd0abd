package singlevm

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// RemoveNode removes a node for good. Its instances go to other nodes first. With force it stops
// the node before that, which also works for a node that does not answer.
func (s *Setup) RemoveNode(ctx context.Context, number int, force bool) error {
	n, id, unlock, err := s.lockNode(ctx, number)
	if err != nil {
		return err
	}
	defer unlock()
	if number == 1 {
		return terminal.Usage("node 1 cannot be removed: `%s` removes the cluster, and `%s` powers the node off", s.layout.command("cleanup"), s.layout.command("node stop 1"))
	}
	if fault := n.fault(); fault != "" && !force {
		return fmt.Errorf("%w: node %d is %s and cannot be evacuated: `%s` first, or `%s`",
			cluster.ErrConflict, number, fault, s.layout.command("node heal %d", number), s.layout.command("node remove %d --force", number))
	}
	if id == "" { // it never joined
		return os.RemoveAll(n.home())
	}
	if err := s.guardMemoryStore(ctx, false); err != nil {
		return err
	}
	// without force it disconnects in an orderly way, so that nobody waits for it
	order, end := []step{{"evacuating its instances", func(ctx context.Context) error { return n.member().HandOver(ctx, true) }}}, s.haltNode
	if force {
		order, end = nil, s.stopNode
	}
	if n.isController() {
		order = append(order, step{"demoting its controller", func(ctx context.Context) error { return s.demote(ctx, id) }})
	}
	return s.steps(ctx, append(order,
		step{"its launcher, network and containers", func(ctx context.Context) error { return s.endNode(ctx, n, id, end) }},
		step{"removing it from the cluster", func(ctx context.Context) error { return n.member().Forget(ctx, force) }},
		step{"its files", func(context.Context) error { return errors.Join(os.RemoveAll(n.home()), s.layout.followControllers()) }},
	))
}

// endNode ends everything that runs for a node, by haltNode or stopNode, and removes its containers
// and networks.
func (s *Setup) endNode(ctx context.Context, n Node, id string, how func(context.Context, Node, string) error) error {
	if err := replaceFile(n.faultFile(), []byte(stopped+"\n"), 0o644); err != nil {
		return err
	}
	if err := how(ctx, n, id); err != nil {
		return err
	}
	return errors.Join(s.cleanNode(ctx, id, n), s.remains(id, n).Instances(ctx))
}
