package smoke

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// sshPort is where the guest's SSH server listens, and freePort where it is published on external
// IPs.
const (
	sshPort  = 22
	freePort = 2222
)

func machine(ctx context.Context, t *bat.T) {
	t.NeedKind(ctx, cluster.KindVM)
	tenant := t.Tenant(ctx)
	kept, given, stranger := t.Key("root"), t.Key("root"), t.Key("root")
	_, err := tenant.API.CreateSSHKey(ctx, api.CreateSSHKey{Name: "kept", Key: kept.Public()})
	t.Need(err, "store a key")
	recipe := t.Cluster.SleeperOf(cluster.KindVM, "guest")
	recipe.SSHKeys = []string{given.Public()}
	recipe.Ports = []api.PortSpec{{Port: sshPort}, {Port: sshPort, Address: cluster.AtExternalIP, Published: freePort}}
	tenant.Workload(ctx, recipe)
	t.Ciao(ctx, tenant.ID, "create", "instance", "guest", "--name", "guest", "--ssh-key", "kept", "--wait").Works(t, "create a VM with a stored key")
	guest := tenant.Get(ctx, "guest")
	lent := attached(ctx, t, tenant, guest)
	steps := []bat.Step{{Name: "the guest answers", Script: "within 60 ping -c 1 -W 2 " + guest.Addresses[0].String()}}
	if lent.IsValid() {
		steps = append(steps, bat.Works("the port of the external IP is reached", fmt.Sprintf("reaches %s %d", lent, freePort)))
	}
	tenant.Probe(ctx, steps...)
	if !t.Cluster.Local(ctx) {
		t.NotCheckedf("logins, because the cluster is not on this machine")
		return
	}
	guest = tenant.Get(ctx, guest.ID)
	all := places(t, guest, lent)
	for _, place := range all {
		t.Login(ctx, kept, place, guest)
	}
	t.Login(ctx, given, all[0], guest)
	if _, err := stranger.Run(ctx, all[0], "hostname"); !refusedKey(err) {
		t.Errorf("a login with an unknown key returned %v, expected a refusal", err)
	}
	console(ctx, t, tenant, guest)
}

// console sits down at a machine's serial console, where there is a shell, and leaves it.
func console(ctx context.Context, t *bat.T, tenant *bat.Tenant, guest api.Instance) {
	sitting := t.AtTerminal(ctx, tenant.ID, 24, 80, "console", guest.Name)
	sitting.Until(ctx, "at the console of "+guest.Name)
	sitting.Type("\recho the sum is $((40 + 2))\r")
	sitting.Until(ctx, "the sum is 42")
	sitting.Type("\x1d") // Ctrl-]
	if code := sitting.End(ctx); code != 0 {
		t.Errorf("leaving the console gave exit code %d; it printed %q", code, sitting.Printed())
	}
}

// attached gives the machine an external IP of whatever pool has one of IPv4; invalid where none
// has.
func attached(ctx context.Context, t *bat.T, tenant *bat.Tenant, guest api.Instance) netip.Addr {
	pool := t.FreePool(ctx, netip.Addr.Is4)
	if pool == "" {
		t.NotCheckedf("ports on external IPs, because none is available")
		return netip.Addr{}
	}
	return tenant.Lend(ctx, pool, guest).Address
}

// places are where the machine's SSH server is said to be reached: for logins, and as its workload
// publishes it.
func places(t *bat.T, guest api.Instance, lent netip.Addr) []string {
	if guest.SSH == nil {
		t.Fatalf("the VM has no SSH endpoint")
	}
	all := []string{net.JoinHostPort(guest.SSH.Host, strconv.Itoa(guest.SSH.Port))}
	for _, port := range guest.Ports {
		if port.Port != sshPort || port.Host == lent.String() && port.Published != freePort {
			t.Errorf("a published port is %+v", port)
		}
		all = append(all, net.JoinHostPort(port.Host, strconv.Itoa(port.Published)))
	}
	want := 2
	if lent.IsValid() {
		want = 3
	}
	if len(all) != want {
		t.Errorf("the VM has the endpoints %v, expected %d", all, want)
	}
	return all
}

// refusedKey says whether a server answered, and did not let the key in.
func refusedKey(err error) bool {
	return err != nil && !errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "unable to authenticate")
}
