package singlevm

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	"github.com/ciaocloud/ciao/cluster/install"
)

// joinNodes lets new nodes join as machines do, with a token that is deleted afterwards, and waits
// until all nodes are ready.
func (s *Setup) joinNodes(ctx context.Context) error {
	nodes, err := s.nodes()
	if err != nil {
		return err
	}
	if nodes = slices.DeleteFunc(nodes, func(n Node) bool { return n.member().Joined() }); len(nodes) == 0 {
		return s.waitReady(ctx, upLimit)
	}
	operator, err := s.layout.operator()
	if err != nil {
		return err
	}
	defer operator.Close()
	waiting, cancel := context.WithTimeout(ctx, s.scaled(upLimit))
	defer cancel()
	// Creating the token is not repeated, because an attempt without an answer may leave one.
	if err := until(waiting, s.scaled(20*time.Millisecond), func() error { _, err := operator.Tokens(waiting); return err }); err != nil {
		return s.notUp(ctx, err)
	}
	token, err := operator.CreateToken(ctx, api.CreateToken{})
	if err != nil {
		return err
	}
	for _, n := range nodes {
		err = errors.Join(err, cluster.Wrap(n.enroll(ctx, token.Token), "node %d", n.Number))
	}
	if err := errors.Join(err, operator.DeleteToken(ctx, token.ID), s.startDaemons(ctx)); err != nil {
		return err
	}
	return s.waitReady(ctx, upLimit)
}

// enroll gets a node its certificates. It replaces a former node of its number that the cluster
// still knows, as after a restored backup.
func (n Node) enroll(ctx context.Context, text string) error {
	token, err := cluster.ParseJoinToken(text)
	if err != nil {
		return err
	}
	name, err := n.Hostname()
	if err != nil {
		return err
	}
	var membership *install.Membership
	for _, address := range n.Layout.addresses(config.APIPort) {
		membership, err = install.Enroll(ctx, install.Enrollment{Address: address, Token: token, Name: name, Replace: true, PKI: n.member().PKI()})
		if !errors.Is(err, cluster.ErrUnavailable) && !errors.Is(err, cluster.ErrTimeout) {
			break
		}
	}
	if err != nil {
		return err
	}
	settings, err := config.Load(n.member().ClusterFile())
	if err == nil && len(n.Layout.controllers()) > 1 {
		err = directory.Save(settings, n.Layout.addresses(config.APIPort), n.Layout.addresses(config.SSNTPPort))
	}
	if err != nil {
		return err
	}
	return membership.SaveCertificates()
}
