package recovery

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// serverPort is where the server of these tests listens.
const serverPort = 80

// serving starts a server that the CNCI leads to in two ways, an external IP and a published port,
// and sees it answer by both. What it returns judges that afterwards.
func serving(ctx context.Context, t *bat.T, tenant *bat.Tenant) (afterwards func()) {
	other := t.Tenant(ctx)
	server := t.Cluster.Container("server", "mkdir -p /tmp && exec httpd -f -h /tmp")
	server.Ports = []api.PortSpec{{Port: serverPort}}
	web := tenant.Launch(ctx, server, "web")
	port := web.Ports[0]
	published(ctx, t, port)
	pool := t.FreePool(ctx, netip.Addr.Is4)
	if pool == "" {
		t.NotCheckedf("external IPs, because none is available")
		return func() { published(ctx, t, port) }
	}
	lent := tenant.Lend(ctx, pool, web)
	reaches := fmt.Sprintf("reaches %s %d", lent.Address, serverPort)
	other.Probe(ctx, bat.Works("the external IP is reached", reaches))
	return func() {
		published(ctx, t, port)
		tenant.ExternalIPIn(ctx, lent, cluster.ExternalMapped)
		other.Probe(ctx, bat.Works("the external IP is reached afterwards", reaches))
		_, err := tenant.API.DetachExternalIP(ctx, lent.Address.String())
		t.Need(err, "detach %s", lent.Address)
		tenant.ExternalIPIn(ctx, lent, cluster.ExternalReserved)
		other.Probe(ctx, bat.Step{Name: "detached, it is not reached", Script: "! " + reaches})
	}
}

// published waits until a published port takes connections from this machine, if the cluster is on
// it.
func published(ctx context.Context, t *bat.T, port api.PublishedPort) {
	if !t.Cluster.Local(ctx) {
		t.NotCheckedf("the CNCI's port, because the cluster is not on this machine")
		return
	}
	at := net.JoinHostPort(port.Host, strconv.Itoa(port.Published))
	t.Poll(ctx, bat.SettleTime, "the published port "+at+" takes a connection", func(ctx context.Context) (bool, string) {
		dialer := net.Dialer{Timeout: 2 * time.Second}
		conn, err := dialer.DialContext(ctx, "tcp", at)
		if err != nil {
			return false, err.Error()
		}
		t.Need(conn.Close(), "close the connection to %s", at)
		return true, ""
	})
}
