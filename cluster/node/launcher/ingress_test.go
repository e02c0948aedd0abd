package launcher

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
)

type savedIngress struct {
	Ingress
	ports []network.Port
}

func (s savedIngress) Restore() (bool, []network.Port) { return true, s.ports }

func (savedIngress) Run(context.Context, func(context.Context, bool, []network.Port) error) {}

// Saved links are wanted from the first Apply on. One whose subnet is unknown must not make the
// node's whole network invalid.
func TestIngressLinksWaitForTheirSubnets(t *testing.T) {
	blue := red
	blue.ID, blue.Key = "blue", 8
	var saved savedIngress
	for _, subnet := range []string{red.ID, blue.ID} {
		saved.ports = append(saved.ports, network.IngressLink{Subnet: subnet, Address: netip.MustParseAddr("172.16.0.9")}.Port())
	}
	l := &Launcher{config: Config{Ingress: saved}, logger: slog.New(slog.DiscardHandler), fabric: newTestFabric(t, filepath.Join(t.TempDir(), "paths"))}
	l.startIngress(t.Context())
	l.group.Wait()
	for known, paths := range []payload.SubnetPaths{red, blue} {
		l.fabric.update([]payload.SubnetPaths{paths})
		if wanted := l.fabric.wanted(); wanted.Check() != nil || !wanted.Ingress || len(wanted.Ports) != known+1 {
			t.Errorf("with %d subnets it wants %+v: %v", known+1, wanted, wanted.Check())
		}
	}
}
