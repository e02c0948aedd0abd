package singlevm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/cnci"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
)

// recoveryLimit is how long a CNCI may take to notice a fault, or to recover from it.
const recoveryLimit = 90 * time.Second

// cnciFaults breaks a tenant's CNCI in ways that only the host can.
type cnciFaults struct {
	setup  *Setup
	t      *bat.T
	tenant *bat.Tenant
	server api.Instance
	place  netip.AddrPort // the server's external IP and port
}

// connects reports whether the server takes a connection at its external IP within a second.
func (f cnciFaults) connects(ctx context.Context) bool {
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", f.place.String())
	return err == nil && conn.Close() == nil
}

// await waits until the external IP is in a state, with words in its reason, and until the server
// is reached there.
func (f cnciFaults) await(ctx context.Context, state cluster.ExternalIPState, words string) {
	what := fmt.Sprintf("%s is %s (%q)", f.place.Addr(), state, words)
	reachable := state == cluster.ExternalMapped || state == cluster.ExternalUnmapping
	f.t.Poll(ctx, recoveryLimit, what, func(ctx context.Context) (bool, string) {
		found, err := f.tenant.API.ExternalIP(ctx, f.place.Addr().String())
		there := err == nil && found.State == state && strings.Contains(found.Reason, words)
		return there && (!reachable || f.connects(ctx)), fmt.Sprintf("%s (%q), %v", found.State, found.Reason, err)
	})
}

// detachFails keeps the CNCI's agent from writing its state, so that the external IP cannot be
// detached. The cluster must say so, and detach it by itself once the agent can write again.
func (f cnciFaults) detachFails(ctx context.Context) {
	one := f.tenant.CNCI(ctx)
	nodes, err := f.setup.identified()
	f.t.Need(err, "list the nodes")
	n, known := nodes[one.Node]
	if !known {
		f.t.Fatalf("the CNCI is on node %s, which is not on this machine", one.Node)
	}
	// If the test ends early, it is removed with the CNCI.
	obstacle := filepath.Join(launcher.InstancesDirectory(n.Directory()), one.ID, "concentrator", cnci.NextStateFile)
	f.t.Poll(ctx, recoveryLimit, "a directory takes the place of the agent's next state file", func(context.Context) (bool, string) {
		err := os.Mkdir(obstacle, 0o700) // fails while the agent writes
		return err == nil, fmt.Sprint(err)
	})
	f.t.Cleanup(func(context.Context) { _ = os.Remove(obstacle) }) // usually it is gone
	_, err = f.tenant.API.DetachExternalIP(ctx, f.place.Addr().String())
	f.t.Need(err, "detach %s", f.place.Addr())
	f.await(ctx, cluster.ExternalUnmapping, cnci.NextStateFile)
	f.t.Need(os.Remove(obstacle), "let the agent write again")
	f.await(ctx, cluster.ExternalReserved, "")
	if f.connects(ctx) {
		f.t.Fatalf("%s is detached and still answers", f.place)
	}
}

// addressInUse attaches the external IP while the host uses it on the underlay. The cluster must
// leave it alone, say so, and take it when it is free.
func (f cnciFaults) addressInUse(ctx context.Context) {
	giveBack, err := takeAddress(f.place.Addr())
	f.t.Need(err, "use the external IP on the host")
	func() {
		defer func() { f.t.Need(giveBack(), "free the external IP") }()
		_, err = f.tenant.API.AttachExternalIP(ctx, f.place.Addr().String(), f.server.ID)
		f.t.Need(err, "attach %s", f.place.Addr())
		f.await(ctx, cluster.ExternalFailed, "in use on the underlay")
	}()
	f.await(ctx, cluster.ExternalMapped, "")
}

// takeAddress gives this machine's link on the underlay another address, until it is given back.
func takeAddress(address netip.Addr) (giveBack func() error, err error) {
	host, err := netlink.LinkByName(underlayHost)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", underlayHost, err)
	}
	own, err := netlink.ParseAddr(address.String() + "/32")
	if err == nil {
		err = netlink.AddrReplace(host, own)
	}
	if err != nil {
		return nil, fmt.Errorf("give %s the address %s: %w", underlayHost, address, err)
	}
	return func() error {
		if err := netlink.AddrDel(host, own); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return fmt.Errorf("take %s from %s: %w", address, underlayHost, err)
		}
		return nil
	}, nil
}

// kill ends all processes of the CNCI and drops its rules, as a reboot would. It freezes them
// first, so that they cannot restore the rules.
func (f cnciFaults) kill(ctx context.Context) {
	one := f.tenant.CNCI(ctx)
	spaces := spacesOf(one.Node)
	f.t.Need(spaces.Signal(one.ID, unix.SIGSTOP), "freeze the CNCI")
	err := dropRules(spaces.Path(one.ID))
	if err == nil && f.connects(ctx) {
		err = fmt.Errorf("%w: %s answers, although the CNCI has no rules", cluster.ErrConflict, f.place)
	}
	f.t.Need(errors.Join(err, spaces.Signal(one.ID, unix.SIGKILL)), "kill the CNCI")
}

// dropRules removes the tables of a CNCI, which must have some.
func dropRules(path string) error {
	namespace, err := netns.Open(path)
	if err != nil {
		return err
	}
	defer namespace.Close()
	return onTables(namespace, func(tables *firewall.Tables) error {
		have, err := tables.Read(network.TableName)
		if err == nil && len(have) == 0 {
			err = fmt.Errorf("%w: no rules in %s", cluster.ErrNotFound, path)
		}
		if err != nil {
			return err
		}
		var changes []network.TableChange
		for id := range have {
			changes = append(changes, network.TableChange{Table: network.Table{ID: id}, Remove: true})
		}
		return tables.Change(changes)
	})
}

// checkEvents expects one event for each failure, and none because the CNCI was killed.
func (f cnciFaults) checkEvents(ctx context.Context) {
	attached, err := f.tenant.API.ExternalIPs(ctx)
	f.t.Need(err, "list external IPs")
	count := f.tenant.Reasons(ctx, client.EventFilter{})
	for reason, want := range map[string]int{"Mapped": len(attached) + 1, "Unmapped": 1, "MappingFailed": 1, "UnmappingFailed": 1} {
		if count[reason] != want {
			f.t.Errorf("there are %d events %s, expected %d", count[reason], reason, want)
		}
	}
}
