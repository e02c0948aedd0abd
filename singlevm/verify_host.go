package singlevm

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/ciaocloud/ciao/bat"
	batnetwork "github.com/ciaocloud/ciao/bat/suite/network"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// hostChecks are the tests that bat cannot have, because they look into the host or break it.
type hostChecks struct {
	setup     *Setup
	guest     batnetwork.Guest
	addresses []netip.Addr // of the host

	deleted []api.Instance // by the first test, for the last
}

func (h *hostChecks) suite() bat.Suite {
	kinds := "Containers and processes"
	if h.guest.Workload != "" {
		kinds = fmt.Sprintf("Containers, processes and VMs (%s)", h.guest.Workload)
	}
	return bat.Suite{Name: "host", Tests: []bat.Test{
		{
			Name:    "Network",
			Summary: kinds + " share a network that is isolated from other tenants and the host; ports and external IPs survive faults of its CNCI.",
			Timeout: h.guest.Boot + 4*time.Minute,
			Run:     h.network,
		},
		{
			Name:    "NothingLeft",
			Summary: "No container, process, VM or CNCI of the tests is left.",
			Alone:   true,
			Run:     h.nothingLeft,
		},
	}}
}

// network is bat's test network/Kinds with checks and faults of the host added, most of them while
// the VMs boot.
func (h *hostChecks) network(ctx context.Context, t *bat.T) {
	mixed := batnetwork.StartMixed(ctx, t, h.guest)
	if len(mixed.Processes) == 0 {
		t.Fatalf("no node runs processes")
	}
	faults := cnciFaults{setup: h.setup, t: t, tenant: mixed.Blue, server: mixed.Containers[0]}
	t.Together(
		func() { mixed.CheckContainersAndProcesses(ctx) },
		func() { h.isClosed(ctx, t, mixed) },
		func() {
			if faults.place = mixed.Expose(ctx, netip.Addr.Is4); !faults.place.IsValid() {
				t.Fatalf("no pool has a free external IP; release one")
			}
			faults.detachFails(ctx)
			faults.addressInUse(ctx)
			if hasIPv6() { // afterwards: a CNCI that reports a problem is trusted with no address
				mixed.Expose(ctx, netip.Addr.Is6)
			}
		})
	mixed.CheckVMs(ctx)
	faults.kill(ctx)
	mixed.CheckCNCI(ctx)
	faults.checkEvents(ctx)
	h.deleted = mixed.Delete(ctx)
}

// isClosed checks that instances reach neither the host nor the nodes, and that a process does not
// see the cluster's files.
func (h *hostChecks) isClosed(ctx context.Context, t *bat.T, mixed *batnetwork.Mixed) {
	silent := func(address any) bat.Step {
		return bat.Refused(fmt.Sprint(address, " does not answer"), fmt.Sprint("ping -c 1 -W 1 ", address))
	}
	var steps []bat.Step
	for _, port := range []int{config.APIPort, config.SSNTPPort} {
		steps = append(steps, bat.Refused(fmt.Sprintf("port %d of the host is closed", port), fmt.Sprintf("nc -w 1 %s %d", HostAddress, port)))
	}
	addresses := slices.Clone(h.addresses)
	for _, node := range t.Nodes(ctx, "") {
		addresses = append(addresses, node.Underlay...)
	}
	for _, address := range addresses {
		steps = append(steps, silent(address))
	}
	t.Together(
		func() { mixed.Blue.Inside(ctx, mixed.Containers[1], steps...) },
		func() {
			mixed.Blue.Inside(ctx, mixed.Processes[0], silent(HostAddress),
				bat.Refused("the cluster's directory is hidden", "test -e "+terminal.Quote(h.setup.layout.Root)))
		})
}

// machineAddresses returns the addresses of this machine on all links.
func machineAddresses() (own []netip.Addr, err error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list the machine's addresses: %w", err)
	}
	for _, one := range all {
		prefix, err := netip.ParsePrefix(one.String())
		if err == nil && prefix.Addr().IsGlobalUnicast() {
			own = append(own, prefix.Addr())
		}
	}
	return own, nil
}

func (h *hostChecks) nothingLeft(ctx context.Context, t *bat.T) {
	t.OrphanedCNCIsGone(ctx)
	s := h.setup
	t.Need(s.eachNode(func(id string, n Node) error {
		for _, instance := range h.deleted {
			if _, err := s.engine.ContainerInspect(ctx, container.Name(id, instance.ID)); err == nil {
				t.Errorf("the engine still has the container of %s", instance.Name)
			} else if !errdefs.IsNotFound(err) {
				return err
			}
		}
		return s.remains(id, n).Carriers(func(c install.Carriers) error {
			for _, instance := range h.deleted {
				if c.Trace(instance.ID) {
					t.Errorf("node %d still has a trace of %s", n.Number, instance.Name)
				}
			}
			return nil
		})
	}), "look for remains of instances")
}
