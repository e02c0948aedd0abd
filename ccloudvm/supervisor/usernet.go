package supervisor

import (
	"context"
	"net"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/templates"
)

// A sandbox stays on QEMU's user network, and reaches only the HTTP proxy (ADR 96), if its RAM
// comes from an earlier release or QEMU is older than 7.2.

// HandOverCommand is the hidden command that calls [egress.HandOver] with its standard input.
const HandOverCommand = "hand-over"

// useUserNet puts a sandbox on that network.
func (s *supervisor) useUserNet(m *qemu.Machine) error {
	program, user := s.layout.File(s.record.Name, state.HandOverFile), network(s.record)
	user.Restrict = true
	user.Service = &qemu.Service{Address: egress.Address, Command: []string{program, HandOverCommand, filepath.Join(s.sockets, state.EgressSocket)}}
	m.NICs[0] = qemu.NIC{MAC: s.record.MAC, User: user}
	if err := state.CopyFile("/proc/self/exe", program); err != nil {
		return err
	}
	if err := os.Chmod(program, 0o700); err != nil {
		return err
	}
	return skipDNSWait(m)
}

// skipDNSWait keeps a sandbox's boot from waiting for a DNS server. It uses a credential, because
// the seed's network configuration counts only at the first boot, and an edit can make a sandbox
// later. systemd reads such credentials since version 256, and waits for DNS only in later ones.
func skipDNSWait(m *qemu.Machine) (err error) {
	if m.Boot.Kernel == "" { // built images have this drop-in, and fw_cfg has no room for its name
		m.Credentials["systemd.unit-dropin.systemd-networkd-wait-online.service"], err = templates.Read("ccloudvm/wait-online.conf")
	}
	return err
}

// serveHandOvers serves the connections that QEMU hands over, until ctx ends.
func (s *supervisor) serveHandOvers(ctx context.Context) error {
	listener, err := egress.Listen(filepath.Join(s.sockets, state.EgressSocket))
	if err != nil {
		return err
	}
	s.serve(ctx, listener, func(ctx context.Context, conn net.Conn) error {
		gateway{s}.Connect(ctx, egress.Address, func() (net.Conn, error) { return conn, nil })
		return nil
	})
	return nil
}
