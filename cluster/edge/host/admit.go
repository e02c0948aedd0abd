package host

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// maxContainers keeps an asker's guests in one subnet, where they reach each other by name.
const maxContainers = 250

// admit checks a new placement against the tenant's instances, and names its instances.
func (h *Host) admit(ctx context.Context, k key, p edgeapi.Placement, all []api.Instance) ([]guest, error) {
	if err := p.Validate(); err != nil {
		return nil, &edgeapi.Refusal{Reason: err.Error(), Invalid: true}
	}
	if h.ledger.belowFloor(k) {
		return nil, refuse("the request is older than the last %d that were refused or stopped; check the asking member's clock", maxEnded)
	}
	if _, recorded := h.ledger.open(); max(recorded, len(all))+len(p.Containers) > maxContainers {
		return nil, refuse("a member hosts at most %d containers", maxContainers)
	}
	if reason, err := os.ReadFile(h.config.DiskFullFile); err == nil {
		return nil, refuse("%s", cmp.Or(string(reason), "the host's disk is full"))
	}
	var need cluster.Resources
	for _, c := range p.Containers {
		if c.CPUClass == edgeapi.High && h.config.CPUClass != edgeapi.High {
			return nil, refuse("%s needs the CPU class high, and the member's is %s", c.Name, h.config.CPUClass)
		}
		need = need.Add(c.Resources())
	}
	offer, err := h.unused(ctx)
	if err != nil {
		return nil, err
	}
	if need.CPU > offer.Free.CPU || need.MemoryMiB > offer.Free.MemoryMiB {
		return nil, refuse("it needs %s CPUs and %d MiB, and %s CPUs and %d MiB are free", need.CPU, need.MemoryMiB, offer.Free.CPU, offer.Free.MemoryMiB)
	}
	if err := checkPorts(p.Containers, all); err != nil {
		return nil, err
	}
	return chooseNames(k, p.Containers, all)
}

// networkOf returns the network for an asker's new containers, which is named after the asker.
// Earlier releases put all containers into the default network. An asker that is alone there
// stays, so that its new containers reach its old ones.
func networkOf(asker string, all []api.Instance) string {
	own := fmt.Sprintf("%.63s", asker)
	network := own
	for _, i := range all {
		k, hosted := ownerOf(i)
		switch {
		case !hosted:
		case i.Network == own, i.Network == "" && k.asker != asker:
			return own
		case i.Network == "":
			network = ""
		}
	}
	return network
}

// chooseNames names the instances of containers. Instance names are unique in the tenant, so one
// that is taken gets a suffix, and the container keeps its own name as its host and DNS name. If
// that is taken in the asker's network, a single container is known by the suffixed name. A group
// is refused, because its containers find each other by name.
func chooseNames(k key, containers []edgeapi.Container, all []api.Instance) (guests []guest, err error) {
	network := networkOf(k.asker, all)
	for _, c := range containers {
		g := guest{Name: c.Name, Instance: c.Name, Image: c.Image, Network: network}
		resolves := slices.ContainsFunc(all, func(i api.Instance) bool { return i.Network == network && cmp.Or(i.DNSName, i.Name) == c.Name })
		if resolves && len(containers) > 1 {
			return nil, refuse("another container there is named %s", c.Name)
		}
		// The API would take a name in the form of a UUID for an id.
		if resolves || cluster.ValidID(c.Name) || slices.ContainsFunc(all, func(i api.Instance) bool { return i.Name == c.Name }) {
			g.Instance = fmt.Sprintf("%s-%.8s", strings.TrimRight(fmt.Sprintf("%.54s", c.Name), "-"), k.digest(c.Name))
			if !resolves {
				g.DNSName = c.Name
			}
		}
		guests = append(guests, g)
	}
	return guests, nil
}

// checkPorts refuses ports that are in use. The controller knows the ports of other
// tenants, but not those of the machine's programs.
func checkPorts(containers []edgeapi.Container, all []api.Instance) error {
	var wanted []edgeapi.MemberPort
	count := 0
	for _, c := range containers {
		wanted = append(wanted, c.NamedPorts()...)
		for _, spec := range c.Spec().Ports {
			count += spec.Count()
		}
	}
	if count == 0 {
		return nil
	}
	users, err := machinePorts()
	if err != nil {
		return refuse("the member cannot tell which ports its machine uses: %s", err)
	}
	for _, i := range all {
		count += len(i.Ports)
		for _, port := range i.Ports {
			users[edgeapi.MemberPort{Number: uint16(port.Published), UDP: port.Protocol == cluster.UDP}] = "another container"
		}
	}
	if count > edgeapi.MaxMemberPorts {
		return refuse("a member publishes at most %d ports", edgeapi.MaxMemberPorts)
	}
	for _, port := range wanted {
		if user := users[port]; user != "" {
			return refuse("port %s is in use by %s", port, user)
		}
		users[port] = "another container of the group"
	}
	return nil
}
