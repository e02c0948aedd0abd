package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/templates"
)

// attach gives an instance an address in each of its networks that it has none in. names are all
// instances; nobody else may choose an address meanwhile. An instance that leaves a network keeps
// its address, for when it comes back.
func (m *Manager) attach(r *state.Record, names []string) error {
	subnets, taken := map[string]byte{}, map[netip.Addr]bool{}
	note := func(r *state.Record) {
		for network, address := range r.Networks {
			if address.Is4() {
				subnets[network], taken[address] = address.As4()[2], true
			}
		}
	}
	for _, name := range names {
		if other, err := m.Layout.Load(name); err == nil { // a broken one hinders nobody
			note(other)
		}
	}
	own := map[string]netip.Addr{}
	maps.Copy(own, r.Networks)
	r.Networks = own
	for _, network := range r.Spec.VM.Networks {
		note(r)
		if !own[network].Is4() {
			address, err := freeAddress(network, subnets, taken)
			if err != nil {
				return err
			}
			own[network] = address
		}
	}
	return nil
}

func freeAddress(network string, subnets map[string]byte, taken map[netip.Addr]bool) (netip.Addr, error) {
	subnet, known := subnets[network]
	used := slices.Collect(maps.Values(subnets))
	for n := 1; !known && n <= state.LastSubnet; n++ {
		subnet, known = byte(n), !slices.Contains(used, byte(n))
	}
	for host := state.FirstMachine; known && host <= state.LastMachine; host++ {
		if address := state.NetworkAddress(subnet, host); !taken[address] {
			return address, nil
		}
	}
	return netip.Addr{}, &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf("the network %s has no free address: delete some of its instances", network)}
}

// enrol attaches an instance that is there already. Its addresses are kept at once, because others
// choose theirs by them.
func (m *Manager) enrol(ctx context.Context, r *state.Record) error {
	if len(r.Attachments()) == len(r.Spec.VM.Networks) {
		return nil
	}
	return m.Layout.Allocate(ctx, func(names []string) error {
		if err := m.attach(r, names); err != nil {
			return err
		}
		kept, err := m.Layout.Load(r.Name)
		if err != nil {
			return err
		}
		kept.Networks = r.Networks
		return m.Layout.Save(kept)
	})
}

// Networks are the names of those that instances are in.
func (m *Manager) Networks() []string {
	var list []string
	names, _ := m.Layout.Names()
	for _, name := range names {
		if r, err := m.Layout.Load(name); err == nil {
			list = append(list, r.Spec.VM.Networks...)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// abandonNetworks removes what an instance that is being deleted leaves of its networks, and those
// that no other one has.
func (m *Manager) abandonNetworks(name string) {
	r, err := m.Layout.Load(name)
	if err != nil || len(r.Networks) == 0 {
		return
	}
	sockets, err := qemu.SocketDir(m.Layout.Dir(name))
	if err != nil {
		return
	}
	others := map[string]bool{}
	names, _ := m.Layout.Names()
	for _, other := range names {
		if o, err := m.Layout.Load(other); err == nil && other != name {
			for network := range o.Networks {
				others[network] = true
			}
		}
	}
	for network, address := range r.Networks {
		if !others[network] {
			os.RemoveAll(m.Layout.NetworkDir(sockets, network))
		} else if address.Is4() {
			os.Remove(m.Layout.Wire(sockets, ccloudvm.Network{Name: network, Address: address}).Own)
		}
	}
}

// pruneNetworks forgets networks that instances have left and none is in. It returns their names.
// Nobody else may choose an address meanwhile.
func (m *Manager) pruneNetworks(ctx context.Context, names []string, dryRun bool) ([]string, error) {
	used, left := map[string]bool{}, map[string][]string{}
	for _, name := range names {
		r, err := m.Layout.Load(name)
		if err != nil {
			continue
		}
		is := r.Spec.VM.Networks
		if _, running := m.Layout.Process(name); running {
			is = append(slices.Clone(is), m.Layout.AsStarted(r).Spec.VM.Networks...)
		}
		for _, network := range is {
			used[network] = true
		}
		for network := range r.Networks {
			left[network] = append(left[network], name)
		}
	}
	maps.DeleteFunc(left, func(network string, _ []string) bool { return used[network] })
	list := slices.Sorted(maps.Keys(left))
	if dryRun {
		return list, nil
	}
	var pruned []string
	for _, network := range list {
		if unused, err := m.forgetNetwork(ctx, network, left[network]); err != nil {
			return nil, err
		} else if unused {
			pruned = append(pruned, network)
		}
	}
	return pruned, nil
}

// forgetNetwork removes what instances still have of a network that they have left. It does nothing
// and returns false if one has come back meanwhile, for which it needs no new address.
func (m *Manager) forgetNetwork(ctx context.Context, network string, names []string) (unused bool, err error) {
	var records []*state.Record
	for _, name := range names {
		held, r, err := m.Layout.Take(ctx, name, "prune")
		if errors.Is(err, ccloudvm.ErrNotFound) {
			continue
		}
		if err != nil {
			return false, err
		}
		defer held.Release()
		if slices.Contains(r.Spec.VM.Networks, network) {
			return false, nil
		}
		records = append(records, r)
	}
	for _, r := range records {
		delete(r.Networks, network)
		if sockets, err := qemu.SocketDir(m.Layout.Dir(r.Name)); err == nil {
			os.RemoveAll(m.Layout.NetworkDir(sockets, network))
		}
		if err := m.Layout.Save(r); err != nil {
			return false, err
		}
	}
	return true, nil
}

// repairLink makes systemd-networkd manage the first device again, in a guest whose MAC address an
// earlier release changed while it ran.
func repairLink(ctx context.Context, g *guestos.Guest, r *state.Record, run state.Run, report Report) {
	if !run.Woken || r.MAC == "" {
		return
	}
	if _, err := guestos.AsRoot(ctx, g, "relink.sh", nil, r.MAC); err != nil {
		report.say(Message, "warning: the guest may not renew its DHCP lease until `ccloudvm restart %s`: %v", r.Name, err)
	}
}

// link is a network as a guest sees it.
type link struct {
	ccloudvm.Network
	Device string
	Server netip.Addr // knows the names
	Domain string
}

func links(r *state.Record) (list []link) {
	for i, n := range r.Attachments() {
		list = append(list, link{n, "eth" + strconv.Itoa(i+1), state.NetworkAddress(n.Address.As4()[2], 1), n.Name + state.NetworkDomain})
	}
	return list
}

// networkConfig is what the seed of an instance with networks says of them. Others need none.
func networkConfig(r *state.Record) ([]byte, error) {
	links := links(r)
	if len(links) == 0 {
		return nil, nil
	}
	text, err := templates.Render("ccloudvm/network-config.yaml", struct {
		MAC   string
		Links []link
	}{r.HardwareAddress(), links})
	return []byte(text), err
}

// join lets a guest that runs have its networks. One that joined them later does not know from its
// seed, which counts at a first boot.
func (m *Manager) join(ctx context.Context, g *guestos.Guest, r *state.Record) error {
	links := links(r)
	if len(links) == 0 {
		return nil
	}
	var args []string
	for _, l := range links {
		args = append(args, l.MAC, l.Address.String()+"/24", l.IPv6.String()+"/64", l.Server.String(), l.Domain)
	}
	if _, err := guestos.AsRoot(ctx, g, "network.sh", nil, args...); err != nil {
		return ccloudvm.GuestError(err, "%s cannot join its networks: %v", r.Name, err)
	}
	return nil
}
