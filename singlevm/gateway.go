package singlevm

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/internal/idleheap"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Timing of the gateway. It repairs at once what the kernel reports, at most every repairPause. It
// checks from time to time what the kernel does not report: the machine's name servers, and rules
// of the old iptables.
const (
	askPeriod    = time.Second
	repairPause  = 250 * time.Millisecond
	repairPeriod = 30 * time.Second
)

// gatewayFirewall is the firewall by which instances reach the outside through this machine.
func gatewayFirewall(l Layout) *firewall.Gateway {
	return firewall.NewGateway(firewall.GatewayConfig{
		Cluster: ClusterName, Interface: underlayHost, Underlay: netip.MustParsePrefix(underlayPrefix),
		Underlay6: netip.MustParsePrefix(underlayPrefix6), Address: netip.MustParseAddr(HostAddress), Address6: netip.MustParseAddr(hostAddress6),
		State: filepath.Join(l.gateway(), "before.json"),
	})
}

// Gateway makes the underlay and its way out, and repairs them after the Docker Engine, a person or
// another network changed the machine's firewall, addresses or routes. It also keeps the underlay's
// DNS server on the machine's current name servers.
func (s *Setup) Gateway(ctx context.Context, log *slog.Logger) error {
	go idleheap.Trim(ctx)
	changed, err := s.firewall.Follow(ctx)
	if err != nil {
		log.Error("changes of the machine's network are noticed late", "error", err)
	}
	look := time.NewTicker(askPeriod)
	defer look.Stop()
	engine := ""
	var repaired time.Time
	for {
		if now := engineIdentity(); now != engine || time.Since(repaired) > repairPeriod {
			engine = now
			if err := errors.Join(s.makeUnderlay(ctx), s.firewall.Apply(ctx)); err != nil {
				log.Error("cannot configure the underlay's egress", "error", err)
			}
			repaired = time.Now()
		}
		if err := s.followNameServers(); err != nil {
			log.Error("the underlay's DNS server does not know the machine's name servers", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-look.C:
		case <-changed:
			if wait.Sleep(ctx, repairPause-time.Since(repaired)) != nil {
				return nil
			}
			repaired = time.Time{}
		}
	}
}

// engineIdentity changes when the engine is started again. It looks at the engine's pid file, which
// costs nothing.
func engineIdentity() string {
	for _, name := range []string{"/run/docker.pid", "/var/run/docker.pid"} {
		if identity, err := supervise.IdentityOf(name); err == nil {
			return identity
		}
	}
	return ""
}

// operator returns the operator's client, or says what is missing.
func (l Layout) operator() (*client.Client, error) {
	config := l.Client(OperatorName)
	if !exists(config.Certificate) {
		return nil, noCluster{l}
	}
	return client.New(config)
}

// noCluster is the error of commands that need a cluster when there is none.
type noCluster struct{ layout Layout }

func (e noCluster) Error() string {
	return "there is no cluster on this machine: run `" + e.layout.command("setup") + "`"
}

func (noCluster) Unwrap() error { return cluster.ErrNotFound }
