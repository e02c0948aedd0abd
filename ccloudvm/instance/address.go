package instance

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// addressBlock returns the loopback /24 of a user's instances: 127.HI.LO.0, from the two low bytes
// of the user ID. IDs below 256 get 127.255.LO.0, because 127.0.x.0 contains 127.0.0.1 and other
// well-known addresses.
func addressBlock(uid int) [3]byte {
	hi, lo := byte(uid>>8), byte(uid)
	if hi == 0 {
		hi = 255
	}
	return [3]byte{127, hi, lo}
}

// claim keeps creations in other state directories from choosing an address until the draft is
// closed, because its ports are not bound yet. An abstract socket belongs to the network namespace,
// as the address does, and ends with the process.
func (d *Draft) claim(addr netip.Addr) bool {
	held, err := net.Listen("unix", "@ccloudvm-address-"+addr.String())
	if err == nil {
		d.address = held
	}
	return !errors.Is(err, syscall.EADDRINUSE)
}

// chooseAddress returns the first address of the user's block that no instance has, whose ports are
// all free, and that it can claim. claim may be nil.
func chooseAddress(uid int, taken []netip.Addr, ports []ccloudvm.Port, claim func(netip.Addr) bool) (netip.Addr, error) {
	block := addressBlock(uid)
	var last error
	for n := 1; n <= 254; n++ {
		addr := netip.AddrFrom4([4]byte{block[0], block[1], block[2], byte(n)})
		if slices.Contains(taken, addr) {
			continue
		}
		if last = bindable(addr, ports); last == nil && (claim == nil || claim(addr)) {
			return addr, nil
		}
	}
	if last == nil {
		last = fmt.Errorf("all 254 addresses of %d.%d.%d.0/24 belong to instances", block[0], block[1], block[2])
	}
	return netip.Addr{}, &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: "no address is free for the instance: " + last.Error(), Cause: last}
}

// choosePorts moves each NextFree forward past the host ports that are in use, or that belong to
// another instance, even a stopped one. A forward on the instance's own address stays, because
// chooseAddress finds an address where it is free.
func (m *Manager) choosePorts(r *state.Record, names []string) {
	var reserved []ccloudvm.Port
	for _, name := range names {
		if other, err := m.Layout.Load(name); err == nil && name != r.Name {
			reserved = append(reserved, other.Spec.VM.Ports...)
		}
	}
	ports := slices.Clone(r.Spec.VM.Ports)
	for i := range ports {
		p := &ports[i]
		if !p.NextFree || p.HostIP == "" {
			continue
		}
		others := slices.Concat(reserved, ports[:i], ports[i+1:])
		taken := func() bool {
			return slices.ContainsFunc(others, func(other ccloudvm.Port) bool { return state.SameHostPort(*p, other) }) ||
				errors.Is(bindable(netip.Addr{}, ports[i:i+1]), syscall.EADDRINUSE)
		}
		for p.Host < math.MaxUint16 && taken() {
			p.Host++
		}
	}
	r.Spec.VM.Ports = ports
}

// bindable returns the error that QEMU would get when it binds the ports.
func bindable(addr netip.Addr, ports []ccloudvm.Port) error {
	for _, f := range state.Forwards(addr, ports) {
		if err := forward.Bindable(f); err != nil {
			return err
		}
	}
	return nil
}

// serialPort returns the host port of the guest's second serial line, as a forward.
func serialPort(vm ccloudvm.VM) []ccloudvm.Port {
	if vm.QEMUPort == 0 {
		return nil
	}
	return []ccloudvm.Port{{Host: vm.QEMUPort, HostIP: "127.0.0.1"}}
}

// checkAddress refuses ports that cannot be bound, and names the remedy.
func checkAddress(addr netip.Addr, ports []ccloudvm.Port) error {
	err := bindable(addr, ports)
	if err == nil {
		return nil
	}
	remedy := "choose another port (HOST:GUEST, --qemuport or vm.ports) or another address (--hostip or vm.host_ip)"
	if errors.Is(err, syscall.EADDRINUSE) {
		remedy = "stop the program or instance that uses it, or " + remedy
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrHost, Cause: err, Text: fmt.Sprintf("a host port cannot be bound (%v): %s", err, remedy)}
}
