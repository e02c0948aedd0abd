package singlevm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
)

// IngressAddress is the floating address: outside the pools and the DHCP range.
const IngressAddress = "198.51.100.10"

// ingressDaemon forwards the machine's loopback ports to the floating address.
const ingressDaemon = "ingress"

// TenantDomains need no DNS: browsers and curl resolve names below localhost themselves (RFC 6761).
var TenantDomains = map[string]string{"blue": "localhost", "green": "green.localhost"}

func (s *Setup) wantsIngress() bool { return s.config.Ingress != nil && *s.config.Ingress }

// checkIngressPorts refuses --ingress if another program has one of the ports.
func (s *Setup) checkIngressPorts(ctx context.Context) error {
	if !s.wantsIngress() {
		return nil
	}
	daemons, _ := s.supervisor.Status(ctx) // a new cluster has none
	if slices.ContainsFunc(daemons, func(d supervise.Status) bool { return d.Name == ingressDaemon && d.Running }) {
		return nil
	}
	listeners, err := listenOnLoopback()
	closeAll(listeners)
	return err
}

// keepIngress saves the value of --ingress for later commands that start the daemons.
func (s *Setup) keepIngress() error {
	switch {
	case s.config.Ingress == nil:
		return nil
	case *s.config.Ingress:
		return replaceFile(s.layout.ingressFile(), nil, 0o644)
	}
	return os.RemoveAll(s.layout.ingressFile())
}

// ingressSteps are none without the flag, so that a plain setup keeps an operator's settings.
func (s *Setup) ingressSteps() []step {
	switch {
	case s.config.Ingress == nil:
		return nil
	case *s.config.Ingress:
		return []step{{"ingress at " + IngressAddress + " and on localhost", s.asOperator(s.enableIngress)}}
	}
	return []step{{"no ingress", s.asOperator(func(ctx context.Context, operator *client.Client) error {
		_, err := operator.UpdateIngress(ctx, api.UpdateIngress{Nodes: &[]string{}})
		return err
	})}}
}

func (s *Setup) asOperator(do func(context.Context, *client.Client) error) func(context.Context) error {
	return func(ctx context.Context) error {
		operator, err := s.layout.operator()
		if err != nil {
			return err
		}
		defer operator.Close()
		return do(ctx, operator)
	}
}

// enableIngress makes all nodes serve, and grants the tenants their domains. It accepts no CA's
// terms, so no certificate is ordered.
func (s *Setup) enableIngress(ctx context.Context, operator *client.Client) error {
	nodes, err := s.identified()
	if err != nil {
		return err
	}
	tenants, err := s.tenantIDs()
	if err != nil {
		return err
	}
	if _, err := operator.UpdateIngress(ctx, api.UpdateIngress{Nodes: new(slices.Sorted(maps.Keys(nodes))), Address: new(IngressAddress)}); err != nil {
		return err
	}
	for _, name := range tenantNames {
		if _, err := operator.ForTenant(tenants[name]).CreateDomain(ctx, api.CreateDomain{Name: TenantDomains[name]}); err != nil {
			return fmt.Errorf("grant %s to tenant %s: %w", TenantDomains[name], name, err)
		}
	}
	waiting, cancel := context.WithTimeout(ctx, s.scaled(upLimit))
	defer cancel()
	if err := until(waiting, 50*time.Millisecond, func() error { return s.layout.IngressProblem(waiting, operator) }); err != nil {
		return s.notUp(ctx, err)
	}
	return nil
}

// IngressProblem returns nil if all of the ingress's nodes serve, and one has the floating address.
func (l Layout) IngressProblem(ctx context.Context, operator *client.Client) error {
	ingress, err := operator.Ingress(ctx)
	switch {
	case err != nil:
		return err
	case !ingress.Enabled || ingress.Address.String() != IngressAddress:
		return errors.New("the ingress is not enabled at " + IngressAddress + "; run `" + l.command("setup --ingress") + "`")
	}
	for _, n := range ingress.Nodes {
		switch {
		case n.Reason != "":
			return fmt.Errorf("node %s: %s", n.Hostname, n.Reason)
		case n.State != cluster.RouteServing:
			return fmt.Errorf("node %s does not serve yet", n.Hostname)
		}
	}
	if !slices.ContainsFunc(ingress.Nodes, func(n api.IngressNode) bool { return n.HoldsAddress }) {
		return errors.New("no node has the address " + IngressAddress + " yet")
	}
	return nil
}

// ingressNote describes the ingress for `singlevm status`.
func (s *Setup) ingressNote(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, s.scaled(2*time.Second))
	defer cancel()
	if err := s.asOperator(s.layout.IngressProblem)(ctx); err != nil {
		return err.Error()
	}
	return "serves *.localhost, and at " + IngressAddress
}
