package drilltest

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

const stablePorts = `name: shop
services:
  mail:
    image: drill-app:local
    command: [/drill-app, whoami]
    restart: always
    init: true
    ports: ["25:7", "25:7/udp", "26:7"]
    deploy: {replicas: 2}
    x-ciao: {publish: ingress}
`

// serveWhoami tells each client of TCP or UDP port 7 its address.
func serveWhoami() error {
	packets, err := net.ListenPacket("udp4", ":7")
	if err != nil {
		return err
	}
	go func() {
		for {
			if _, from, err := packets.ReadFrom(make([]byte, 1)); err == nil {
				packets.WriteTo([]byte(from.String()), from)
			}
		}
	}()
	listener, err := net.Listen("tcp4", ":7")
	for err == nil {
		var conn net.Conn
		if conn, err = listener.Accept(); err == nil {
			go func() {
				defer conn.Close()
				conn.Read(make([]byte, 1))
				fmt.Fprint(conn, conn.RemoteAddr())
			}()
		}
	}
	return err
}

// askWhoami fails unless the server sees the client's own address.
func askWhoami(protocol, address string) error {
	conn, err := net.DialTimeout(protocol, address, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Second))
	fmt.Fprint(conn, "?")
	answer := make([]byte, 64)
	n, err := conn.Read(answer)
	if err == nil && string(answer[:n]) != conn.LocalAddr().String() {
		return fmt.Errorf("%s %s sees %s as %s", protocol, address, conn.LocalAddr(), answer[:n])
	}
	return err
}

// TestMachineStablePorts publishes ports on three encrypted machines behind NAT, and kills and
// evacuates the CNCI's.
//
//test:slots 4
func TestMachineStablePorts(t *testing.T) {
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	defer cancel()
	s := &site{drill: newDrill(t)}
	s.nat, s.images = true, s.images[len(s.images)-1:] // only the application's
	t.Cleanup(func() { require.NoError(t, s.remove()) })
	require.NoError(t, s.release(s.candidate))
	require.NoError(t, os.WriteFile(filepath.Join(s.router.Directory(), "compose.yaml"), []byte(stablePorts), 0o644))
	all, err := s.newServers(ctx, 3)
	require.NoError(t, err)
	console := all[0]
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%v\n%s", err, s.describe(ctx, console))
		}
	}
	run := func(words ...string) { t.Helper(); must(s.command(console, words...)(ctx)) }
	shell := func(on *server, script string) {
		t.Helper()
		must(within(ctx, time.Minute, func(ctx context.Context) error { _, err := on.Shell(ctx, script); return err }))
	}
	prints := func(want string, words ...string) (got string) {
		t.Helper()
		must(within(ctx, time.Minute, func(ctx context.Context) error {
			if got = fmt.Sprint(console.Shell(ctx, `ciao "$@" 2>&1`, asTenant(words...)...)); !strings.Contains(got, want) {
				return fmt.Errorf("ciao %v prints %q, want %q", words, got, want)
			}
			return nil
		}))
		return got
	}
	serves := func(when, port string, machines ...*server) {
		t.Helper()
		began := time.Now()
		for _, m := range machines {
			must(within(ctx, recoveryLimit, func(context.Context) error { return askWhoami("tcp", m.Address+port) }))
			must(within(ctx, recoveryLimit, func(context.Context) error { return askWhoami("udp", m.Address+":25") }))
		}
		t.Logf("%s, the ports answer after %s", when, since(began))
	}
	run("init", "--external", "shared", "--public-address", console.Address, "--encrypt")
	must(s.join(ctx, all[1], console))
	token, err := console.Run(ctx, "ciao", "create", "token", "-f", "{{.token}}")
	must(err)
	must(s.command(all[2], "join", "--compute-only", console.Address, strings.TrimSpace(token))(ctx)) // it has no way out yet
	run("promote", "node", all[1].Name, all[2].Name)
	run("create", "tenant", "shop")
	prints("the ingress is not enabled", "compose", "up")
	run(ingressOn(all)...)

	exposed := capture(t)
	shell(all[1], "setsid busybox nc -ll -p 26 -e true </dev/null >/dev/null 2>&1 & echo $! >/run/rival.pid")
	const taken = "port 26/tcp on node m2: a program of the machine uses it"
	if got := prints(taken, "compose", "up"); !strings.Contains(got, all[1].Address+":25->7/udp") || strings.Contains(got, all[1].Address+":26") {
		t.Errorf("up prints %s", got)
	}
	prints(taken, "status")
	serves("after up", ":25", all...)
	shell(all[1], "kill $(cat /run/rival.pid)")
	serves("once the port is free", ":26", all...)
	prints(all[1].Address+":26->7/tcp", "compose", "ps")

	gateway := s.running(isAgent)[0]
	console = without(all, gateway)[0]
	must(gateway.PowerOff())
	serves("after the death of the CNCI's node", ":25", without(all, gateway)...)
	shell(console, "ciao --admin --tenant shop show service shop-mail | grep ^ports | grep -vF "+gateway.Address)
	must(gateway.Boot(ctx))
	shell(console, "! ciao list cncis | grep stand-in")
	serves("after its return", ":25", all...)
	run("evacuate", gateway.Name, "--wait")
	shell(gateway, "! ip netns | grep cnci")
	serves("after its evacuation", ":25", all...)
	if n := exposed.Load(); n > 0 {
		t.Errorf("the router has seen %d packets in clear text", n)
	}

	run(asTenant("compose", "down")...)
	for _, m := range all {
		shell(m, `! { ip netns; nft list ruleset; } | grep -E 'forwarder|elements = \{ 25'`)
	}
}
