package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// verifyPublicAddress refuses a new public address that the other machines contradict. It accepts
// one that none of them can judge, because the change may be what reconnects them.
func (m Machine) verifyPublicAddress(ctx context.Context, had config.Cluster, wanted string) (err error) {
	public, _ := netip.ParseAddr(wanted) // invalid for NoPublicAddress
	switch {
	case wanted == "" || public == had.Network.Public() || !m.Joined():
	case had.Replicated() && len(otherAPIs(had)) > 0:
		err = m.askOtherControllers(ctx, had, public)
	default:
		err = m.checkAddressUnused(ctx, had, public)
	}
	if err != nil {
		return fmt.Errorf("%w\n--public-address %s is refused, and nothing has changed", err, wanted)
	}
	return nil
}

// askOtherControllers checks that another controller can connect to this machine: at the public
// address if one is given, and otherwise at the local one. A join includes that check, so it
// repeats the node's join, and discards the result.
func (m Machine) askOtherControllers(ctx context.Context, had config.Cluster, public netip.Addr) error {
	authority, err := certs.LoadAuthority(m.pki().CAFile(), m.pki().CAKeyFile())
	if err != nil {
		return err
	}
	hostname, err := os.Hostname()
	if err != nil {
		return err
	}
	others := otherAPIs(had)
	_, text, _ := towards(hostOf(others[0])) // without a route, nobody answers either
	local, _ := netip.ParseAddr(text)
	_, err = enrollAnywhere(ctx, Enrollment{
		Address: others[0], Name: cmp.Or(had.Launcher.Hostname, hostname), PKI: m.pki(),
		// The node's certificate replaces the token's secret.
		Token:    cluster.JoinToken{Authority: certs.Inspect(authority.Active()[0].Certificate).Fingerprint, Secret: "none"},
		Underlay: cmp.Or(public, local), UnderlayKind: api.AddressPublic,
		Listen: func(ctx context.Context) (net.Listener, error) { return m.listenForProbe(ctx, others[0], had) },
	}, others[1:], scaled(3*dialLimit))
	if errors.Is(err, cluster.ErrConflict) {
		return err
	}
	return ctx.Err()
}

// checkAddressUnused fails while another node reaches the only controller at its present address.
// The machine's packets then still come from there, and that node would drop them after the change.
// Every node tests its tunnel to this machine, and is not ready if that fails.
func (m Machine) checkAddressUnused(ctx context.Context, had config.Cluster, public netip.Addr) error {
	self, err := m.member().self(ctx)
	if err != nil || self.State == cluster.NodeMissing || len(self.Underlay) == 0 || self.Underlay[0] == public {
		return ctx.Err()
	}
	nodes, _ := listNodes(ctx, had) // a controller that is down cannot judge
	for _, n := range nodes {
		// A controller that has lost the address of its own scheduler marks no node as missing.
		ready := n.State == cluster.NodeReady && time.Since(n.Seen) < noticeLimit
		if n.ID != self.ID && ready && len(brokenTunnels(nodes, n.ID)) == 0 {
			return fmt.Errorf("%w: node %s still reaches this machine at %s; if that address has just changed, repeat the command in a minute",
				cluster.ErrConflict, n.Hostname, self.Underlay[0])
		}
	}
	return ctx.Err()
}

// listNodes returns the nodes that are meant to be connected.
func listNodes(ctx context.Context, settings config.Cluster) ([]api.Node, error) {
	operator, err := client.New(operatorConfig(settings, apiAddress(settings)))
	if err != nil {
		return nil, err
	}
	defer operator.Close()
	ctx, cancel := context.WithTimeout(ctx, scaled(askTimeout))
	defer cancel()
	nodes, err := operator.Nodes(ctx, "")
	return slices.DeleteFunc(nodes, func(n api.Node) bool { return n.Revoked || n.Evacuated && n.State == cluster.NodeMissing }), err
}

// brokenTunnels describes the faults of the tunnels that end at a node.
func brokenTunnels(nodes []api.Node, id string) (reasons []string) {
	for _, n := range nodes {
		for _, f := range n.Faults {
			if f.Peer == id || f.Peer != "" && n.ID == id {
				reasons = append(reasons, f.Reason)
			}
		}
	}
	return reasons
}

// unreachable describes what is cut off from a node.
func unreachable(nodes []api.Node, id string, countMissing bool) (reasons []string) {
	for _, n := range nodes {
		if n.State == cluster.NodeMissing && countMissing {
			reasons = append(reasons, "node "+n.Hostname+" is not connected")
		} else if strings.HasPrefix(n.Reason, network.NoTunnels) {
			reasons = append(reasons, "node "+n.Hostname+": "+n.Reason)
		}
	}
	return append(reasons, brokenTunnels(nodes, id)...)
}

const (
	noticeLimit = 35 * time.Second // until the cluster reports a silent node or a broken tunnel
	healLimit   = 20 * time.Second // until it reports that they work again
)

// addressChange is a controller's cluster file before and after `ciao init`.
type addressChange struct{ before, after config.Cluster }

func (c addressChange) movesTunnels() bool {
	before, after := c.before.Network, c.after.Network
	return c.before.Name != "" && (before.PublicAddress != after.PublicAddress || before.Underlay != after.Underlay)
}

// confirm fails if other nodes are cut off from this machine's. A repeated command checks again.
func (c addressChange) confirm(ctx context.Context, first First, node string) error {
	if first.Restore != nil || c.before.Name == "" || first.Address == "" && first.PublicAddress == "" {
		return nil
	}
	nodes, err := listNodes(ctx, c.after)
	// After --address on the same link, nodes are expected to be missing until they join again.
	countMissing := c.movesTunnels() || first.PublicAddress != ""
	until := time.Now()
	if c.movesTunnels() && len(nodes) != 1 {
		limit := scaled(max(noticeLimit, time.Duration(c.after.Controller.NodeGrace)+5*time.Second))
		tell(first.Tell, fmt.Sprintf("Checking for %s that the other nodes reach this machine.", limit))
		until = until.Add(limit)
	}
	for healthy := time.Now(); ; nodes, err = listNodes(ctx, c.after) {
		reasons := unreachable(nodes, node, countMissing)
		if err != nil {
			reasons = []string{err.Error()}
		}
		switch {
		case len(reasons) == 0 && !time.Now().Before(until):
			return nil
		case len(reasons) == 0:
			healthy = time.Now()
		case time.Since(healthy) > scaled(healLimit):
			return fmt.Errorf("%w: this machine's address is set, but parts of the cluster are cut off:\n  %s\n"+
				"Do not mark those nodes as lost. If the address is right, open the cluster's ports on it, "+
				"get a token from `ciao create token`, and run this on the nodes that are not controllers:\n  sudo ciao join %s TOKEN",
				cluster.ErrUnavailable, strings.Join(reasons[:min(len(reasons), 5)], "\n  "), hostOf(c.after.Controller.Address))
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// withUndo adds the command that takes the change back to an error, which may be nil.
func (c addressChange) withUndo(err error) error {
	if err == nil || !c.movesTunnels() {
		return err
	}
	host := hostOf(c.before.Controller.Address)
	undo := "run\n  sudo ciao init --address " + host
	if public := c.before.Network.PublicAddress; public != c.after.Network.PublicAddress {
		undo += " --public-address " + cmp.Or(public, NoPublicAddress)
	}
	if link := c.before.Network.Underlay; link != c.after.Network.Underlay && link != linkOfHost(host) {
		undo = "set network.underlay to " + link + " in the cluster file, and " + undo
	}
	return fmt.Errorf("%w\nTo undo the change, %s", err, undo)
}
