package drilltest

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// fails runs a command that must fail with a text, and returns its message.
func (s *site) fails(ctx context.Context, t *testing.T, on *server, want string, words ...string) string {
	t.Helper()
	_, err := s.ciao(ctx, on, words...)
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("ciao %s: got %v, want an error with %q\n%s", strings.Join(words, " "), err, want, s.describe(ctx, on))
	}
	return err.Error()
}

// renumber reboots a machine behind NAT, with nextAddress as its public address.
func renumber(ctx context.Context, t *testing.T, m *server) {
	t.Helper()
	require.NoError(t, m.PowerOff())
	m.Address, m.BehindNAT = nextAddress(m), true
	require.NoError(t, m.Boot(ctx))
}

// nextAddress is an unused address on the router's link to a machine.
func nextAddress(m *server) string { return netip.MustParseAddr(m.Address).Next().String() }

// TestMachineAddressChanges gives the only controller wrong and right addresses, and follows the
// advice in the errors. TestMachineEncryption covers several controllers.
func TestMachineAddressChanges(t *testing.T) {
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	s := &site{drill: newDrill(t)}
	s.images = nil
	require.NoError(t, s.release(s.candidate))
	machines, err := s.newServers(ctx, 2)
	require.NoError(t, err)
	m1, m2 := machines[0], machines[1]
	require.NoError(t, s.command(m1, "init", "--external", "shared")(ctx))
	require.NoError(t, s.join(ctx, m2, m1))
	s.fails(ctx, t, m1, "node m2 still reaches this machine at "+m1.Address, "init", "--public-address", nextAddress(m1))

	const vpn = "198.18.200.1" // m2 is not on that network
	_, err = m1.Shell(ctx, `ip link add vpn type bridge; ip address add "$1/24" dev vpn; ip link set vpn up`, vpn)
	require.NoError(t, err)
	message := s.fails(ctx, t, m1, "node m2: tunnels do not work: "+vpn, "init", "--address", vpn)
	s.fails(ctx, t, m1, "node m2", "init", "--address", vpn) // although it changes nothing
	_, undo, _ := strings.Cut(message, "sudo ciao init")
	require.NoError(t, s.command(m1, strings.Fields("init"+undo)...)(ctx))

	renumber(ctx, t, m1)
	require.NoError(t, within(ctx, 2*recoveryLimit, func(ctx context.Context) error {
		_, err := s.ciao(ctx, m1, "init", "--public-address", nextAddress(m1))
		if message = fmt.Sprint(err); strings.Contains(message, "repeat the command in a minute") {
			return err
		}
		return nil
	}))
	if !strings.Contains(message, "node m2 is not connected") {
		t.Fatalf("a wrong address that nobody can check ends with %s", message)
	}
	s.fails(ctx, t, m1, "ciao join "+m1.Address, "init", "--public-address", m1.Address)
	require.NoError(t, s.join(ctx, m2, m1))
	s.fails(ctx, t, m1, "node m2 still reaches this machine at "+m1.Address, "init", "--public-address", "none")
	require.NoError(t, s.command(m1, "init", "--public-address", m1.Address)(ctx))
}

// TestMachineControllersAreRenumbered follows docs/operate/machines.md after one of three
// controllers has booted with a new private address, and after all of them have.
//
//test:slots 3
func TestMachineControllersAreRenumbered(t *testing.T) {
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	d := newDrill(t)
	s := d.newSite(t, d.candidate)
	m1, m2, m3 := s.members[0], s.members[1], s.members[2]
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%v\n%s", err, s.describe(ctx, m1))
		}
	}
	reboot := func(machines ...*server) {
		s.stopClient() // it reads the addresses
		for _, m := range machines {
			must(m.PowerOff())
			m.Address = nextAddress(m)
		}
		for _, m := range machines {
			must(m.Boot(ctx))
		}
		s.stopClient = s.client.start(context.WithoutCancel(ctx))
	}
	instances := func() string {
		ids, err := m1.Shell(ctx, `ciao list instances --admin -f '{{.id}}' | sort`)
		must(err)
		return ids
	}

	reboot(m3)
	must(s.command(m3, "init", "--address", m3.Address)(ctx))
	must(s.awaitHealth(ctx))

	before := instances()
	reboot(s.members...)
	s.fails(ctx, t, m1, "has not reached a quorum", "init", "--address", m1.Address)
	for _, m := range s.members {
		must(s.command(m, "stop", "controller")(ctx))
	}
	recovery := operation{steps: []step{
		s.command(m1, "store", "backup", "--stopped", "survivor.backup"),
		s.command(m1, "store", "restore", "--force", "survivor.backup"),
		s.command(m1, "start", "controller"),
		func(ctx context.Context) error { return s.join(ctx, m2, m1) },
		func(ctx context.Context) error { return s.join(ctx, m3, m1) },
		s.command(m1, "store", "settle"),
		s.command(m1, "promote", "node", m2.Name, m3.Name),
	}}
	must(recovery.run(ctx))
	must(s.awaitHealth(ctx))
	must(s.client.checkRows(ctx))
	if after := instances(); after != before {
		t.Errorf("the instances were\n%s\nand are\n%s", before, after)
	}
}
