package install

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// How long a DHCP server may take to grant an address. Some ping it for three seconds first. A
// machine that joins expects one, so it waits longer.
const (
	chooseLimit = 4 * time.Second
	grantLimit  = 10 * time.Second
)

// chooseNetwork completes the part network in the text of the first machine's cluster file.
// fresh says that the file has not been written yet.
func (m Machine) chooseNetwork(ctx context.Context, first First, text string, fresh bool) (string, error) {
	settings, err := config.Parse(m.ClusterFile(), []byte(text))
	if err != nil {
		return "", err
	}
	present, changes := settings.Network, map[string]any{}
	switch {
	case first.External == "":
	case first.External != config.OwnAddress && first.External != config.SharedAddress:
		return "", fmt.Errorf("%w: --external %q is not an egress mode: use own or shared", cluster.ErrInvalid, first.External)
	case !fresh && first.External != present.External && first.savedExternal == "":
		return "", fmt.Errorf("%w: this cluster's egress mode is %s and cannot be changed: remove the cluster with `ciao leave` to choose again", cluster.ErrConflict, present.External)
	}
	if fresh || first.MTU != 0 {
		if changes["mtu"], err = chooseMTU(present.Underlay, first.MTU); err != nil {
			return "", err
		}
	}
	if fresh {
		changes["open"] = append([]string{fmt.Sprint(config.SSNTPPort, "/tcp"), fmt.Sprint(config.APIPort, "/tcp")}, present.Open...)
	}
	if first.savedExternal != "" {
		probe := func(ctx context.Context) error { return kernel.TryLease(ctx, "", present.Underlay) }
		if changes["external"], err = first.restoredWayOut(ctx, present.External, fresh, probe); err != nil {
			return "", err
		}
	} else if fresh {
		changes["external"] = chooseWayOut(ctx, first, present.Underlay)
	}
	data, err := json.Marshal(map[string]any{"network": changes})
	// an interrupted question is no refusal
	if err = cmp.Or(ctx.Err(), err); err != nil || len(changes) == 0 {
		return text, err
	}
	return yamlfile.Merge(text, data)
}

func chooseMTU(name string, wanted int) (int, error) {
	has, err := mtuOf(name)
	mtu := cmp.Or(wanted, min(has, config.MaxMTU))
	switch {
	case err != nil:
	case mtu > has:
		err = fmt.Errorf("%w: --mtu %d is more than the %d of %s: raise that first", cluster.ErrInvalid, mtu, has, name)
	case mtu < config.MinMTU:
		err = fmt.Errorf("%w: an MTU of %d on %s leaves no room for tenants' IPv6 in a tunnel: use at least %d", cluster.ErrInvalid, mtu, name, config.MinMTU)
	}
	return mtu, err
}

func mtuOf(name string) (int, error) {
	link, err := net.InterfaceByName(name)
	if err != nil {
		return 0, fmt.Errorf("the link %s (network.underlay of the cluster file): %w", name, err)
	}
	return link.MTU, nil
}

// chooseWayOut asks the network, unless the operator has chosen.
func chooseWayOut(ctx context.Context, first First, link string) string {
	if first.External != "" {
		return first.External
	}
	limited, cancel := context.WithTimeout(ctx, chooseLimit)
	defer cancel()
	way, why := config.OwnAddress, "Each subnet gets an address of its own (--external own): the DHCP server on "+link+" grants them."
	if err := kernel.TryLease(limited, "", link); err != nil {
		way, why = config.SharedAddress, fmt.Sprintf("Subnets use their machine's address for egress (--external shared): %v.", err)
	}
	if first.Tell != nil && ctx.Err() == nil {
		first.Tell(why)
	}
	return way
}

// restoredWayOut returns the egress mode of a cluster that is being restored. Only the operator
// changes it, because that changes published ports and external IPs.
func (f First) restoredWayOut(ctx context.Context, present string, fresh bool, tryLease func(context.Context) error) (string, error) {
	switch {
	case f.External != "":
		return f.External, nil
	case !fresh && present != f.savedExternal:
		return "", fmt.Errorf("%w: the egress mode is %s in the backup, and %s in this machine's cluster file; choose one with --external",
			cluster.ErrConflict, f.savedExternal, present)
	case f.savedExternal != config.OwnAddress:
		return f.savedExternal, nil
	}
	limited, cancel := context.WithTimeout(ctx, grantLimit)
	defer cancel()
	if err := tryLease(limited); err != nil {
		return "", cmp.Or(ctx.Err(), fmt.Errorf("%w: the backup's cluster has the egress mode own, but %w: change that, or add --external shared", cluster.ErrUnavailable, err))
	}
	return config.OwnAddress, nil
}

// fitNetwork refuses a machine whose link does not suit the cluster. It returns the text with which
// its cluster file begins.
func (m Machine) fitNetwork(ctx context.Context, n Newcomer, link string, shared api.SharedNetwork) (string, error) {
	present, err := config.Load(m.ClusterFile())
	again := err == nil
	has, err := mtuOf(link)
	if err != nil {
		return "", err
	}
	if err := network.CheckMTU(link, has, shared.MTU); err != nil {
		return "", fmt.Errorf("%w: %w", cluster.ErrConflict, err)
	}
	text, err := m.newSettings(link)
	switch {
	case err != nil:
		return "", err
	case n.ComputeOnly && again && slices.Contains(present.Launcher.Roles, string(cluster.Network)):
		return "", fmt.Errorf("%w: this machine has joined without --compute-only, and may run CNCIs: `ciao leave` first", cluster.ErrConflict)
	case n.ComputeOnly:
		return yamlfile.Merge(text, []byte(`{"launcher": {"roles": ["compute"]}}`))
	case again || shared.External != config.OwnAddress:
		return text, nil
	}
	limited, cancel := context.WithTimeout(ctx, grantLimit)
	defer cancel()
	if err := kernel.TryLease(limited, "", link); err != nil {
		return "", cmp.Or(ctx.Err(), fmt.Errorf("%w: this cluster's subnets have addresses of their own, but %w: change that, or join with --compute-only, so that other machines run the subnets' CNCIs", cluster.ErrUnavailable, err))
	}
	return text, nil
}

// recoverLimit is more than a node needs to notice that its tunnels work again. WireGuard repeats a
// lost handshake after 5 s.
const recoverLimit = 8 * time.Second

// cutOff tells when it is no use to wait for a node, because its tunnels do not work.
type cutOff struct{ since time.Time }

func (c *cutOff) lasts(node api.Node) bool {
	if c.since.IsZero() || !strings.HasPrefix(node.Reason, network.NoTunnels) {
		c.since = time.Now()
	}
	return time.Since(c.since) > scaled(recoverLimit)
}

// closePorts takes back what the launcher has opened in the machine's firewall.
func closePorts(ctx context.Context, settings config.Cluster) error {
	return (&firewall.Ports{Cluster: settings.Name, State: settings.Launcher.OpenPortsFile()}).Remove(ctx)
}
