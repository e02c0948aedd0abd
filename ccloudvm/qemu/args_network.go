package qemu

import (
	"strconv"
	"strings"
)

func (a *args) nic(i int, n NIC) {
	id := "net" + strconv.Itoa(i)
	backend := "tap,id=" + id + ",fd=" + strconv.Itoa(n.TapFD)
	if n.VhostFD != 0 {
		backend += ",vhost=on,vhostfd=" + strconv.Itoa(n.VhostFD)
	}
	if n.User != nil {
		backend = "user,id=" + id + n.User.options()
	}
	if n.Wire != nil {
		backend = "dgram,id=" + id + ",local.type=unix,local.path=" + escape(n.Wire.Own) + ",remote.type=unix,remote.path=" + escape(n.Wire.Peer)
	}
	device := "virtio-net-pci,netdev=" + id
	if n.MAC != "" {
		device += ",mac=" + n.MAC
	}
	if n.MTU != 0 {
		device += ",host_mtu=" + strconv.Itoa(n.MTU)
	}
	if n.NoQueueReset {
		device += ",queue_reset=off"
	}
	// No option ROM: network boot is never tried.
	a.add("-netdev", backend, "-device", device+",romfile=")
}

func (u *UserNet) options() string {
	var b strings.Builder
	if u.Hostname != "" {
		b.WriteString(",hostname=" + escape(u.Hostname))
	}
	for _, d := range u.SearchDomains {
		b.WriteString(",dnssearch=" + escape(d))
	}
	if u.Restrict {
		b.WriteString(",restrict=on")
	}
	if s := u.Service; s != nil {
		// libslirp could match a crafted IPv6 packet against this IPv4 exception.
		b.WriteString(",ipv4=on,ipv6=off,guestfwd=tcp:" + s.Address.String() + "-cmd:")
		for _, word := range s.Command { // libslirp splits the command as a shell does
			b.WriteString(escape(" '" + strings.ReplaceAll(word, "'", `'\''`) + "'"))
		}
	}
	for _, f := range u.Forwards {
		b.WriteString(",hostfwd=" + f.option())
	}
	return b.String()
}

func (f Forward) protocol() string {
	if f.Protocol == "" {
		return "tcp"
	}
	return f.Protocol
}
