package network

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/outside"
)

func reachesOutside(ctx context.Context, t *bat.T) {
	if t.Cluster.Outside == "" {
		fromOutside(ctx, t)
		return
	}
	host, port, err := net.SplitHostPort(t.Cluster.Outside)
	t.Need(err, "--outside must be HOST:PORT")
	if strings.ContainsAny(host+port, "'\n") {
		t.Fatalf("--outside must be HOST:PORT")
	}
	t.Tenant(ctx).Probe(ctx, bat.Step{Name: t.Cluster.Outside + " is reached", Script: fmt.Sprintf("within 5 reaches '%s' '%s'", host, port)})
}

// farSize is how much an instance fetches from outside.
const farSize = 4 << 20

// fromOutside has an instance fetch from a server beyond this machine, by each family that the
// underlay has; by one that it has not nothing may come.
func fromOutside(ctx context.Context, t *bat.T) {
	// The server needs a link and a namespace on this machine, which only singlevm's may be given.
	if c := t.Cluster; !c.Local(ctx) || os.Geteuid() != 0 || c.Directory == "" && !c.Disruptive {
		t.Skipf("it needs a destination outside the cluster: use --outside HOST:PORT, or run as root on a singlevm cluster")
	}
	_, own6 := underlay6(ctx, t)
	server, err := outside.New()
	t.Need(err, "create the outside server")
	t.Cleanup(func(context.Context) {
		if err := server.Close(); err != nil {
			t.Errorf("remove the outside server: %v", err)
		}
	})
	var steps []bat.Step
	for _, way := range server.Ways {
		address := way.Server.Addr()
		if address.Is6() && len(own6) == 0 {
			steps = append(steps, bat.Step{Name: fmt.Sprintf("%s outside is not reached, because the underlay has no IPv6", address), Script: fmt.Sprintf("! reaches %s 80", address)})
			continue
		}
		steps = append(steps,
			bat.Works(fmt.Sprintf("%s outside is reached", address), fmt.Sprintf("reaches %s 80", address)),
			bat.Step{Name: "the server there sees the machine's address", Script: fmt.Sprintf(`[ "$(timeout 10 wget -q -O - %s)" = %s ]`, way.URL(), way.Machine.Addr())},
			bat.Step{Name: "4 MiB arrive", Script: fmt.Sprintf(`[ "$(timeout 30 wget -q -O - %s%d | wc -c)" = %[2]d ]`, way.URL(), farSize)})
	}
	// The machine has had its end of the link for a moment only, and serves there, too.
	for _, url := range server.Own {
		steps = append(steps, bat.Refused("the machine's new address is closed: "+url, "timeout $patience wget -q -O /dev/null "+url))
	}
	t.Tenant(ctx).Probe(ctx, steps...)
}
