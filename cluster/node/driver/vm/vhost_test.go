package vm

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver/drivertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// bridge connects taps in a network namespace of its own, where it has the address 192.0.2.1.
type bridge struct{ namespace *os.File }

func newBridge(t *testing.T) bridge {
	t.Helper()
	require.Command(t, "ip")
	namespace, err := netns.New()
	require.NoError(t, err)
	t.Cleanup(func() { namespace.Close() })
	b := bridge{namespace}
	require.NoError(t, b.ip(t.Context(), "link add name lan up address 02:00:00:00:00:01 type bridge"))
	require.NoError(t, b.ip(t.Context(), "address add 192.0.2.1/24 dev lan"))
	return b
}

func (b bridge) ip(ctx context.Context, words string) error {
	return netns.Inside(b.namespace, exec.CommandContext(ctx, "ip", strings.Fields(words)...).Run)
}

func (b bridge) OpenTap(ctx context.Context, _ string) (tap *os.File, err error) {
	request, _ := unix.NewIfreq("tap%d") // the name is short enough
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	err = netns.Inside(b.namespace, func() error {
		if tap, err = os.OpenFile(tunDevice, os.O_RDWR, 0); err != nil {
			return err
		}
		return unix.IoctlIfreq(int(tap.Fd()), unix.TUNSETIFF, request)
	})
	return tap, errors.Join(err, b.ip(ctx, "link set "+request.Name()+" up master lan"))
}

// servedByVhost reports whether the kernel is serving the queues of the guest's network device.
func (b bench) servedByVhost(t *testing.T, id string) bool {
	t.Helper()
	var status struct {
		Started bool `json:"vhost-started"`
	}
	require.NoError(t, b.carrier(id).talk(t.Context(), func(monitor *qemu.Monitor) error {
		var devices []struct{ Name, Path string }
		err := monitor.Execute(t.Context(), "x-query-virtio", nil, &devices)
		for _, d := range devices {
			if d.Name == "virtio-net" {
				err = monitor.Execute(t.Context(), "x-query-virtio-status", map[string]any{"path": d.Path}, &status)
			}
		}
		return err
	}))
	return status.Started
}

// One TCP connection carries data on a node without vhost-net, on one with it, and back again.
// singlevm/e2e/systemtest runs this test in a guest, for machines that lack the device.
func TestVhostNet(t *testing.T) {
	require.Slow(t)
	if _, err := os.Stat(vhostDevice); err != nil {
		t.Skip(err)
	}
	here, there := newBench(t), newBench(t)
	here.vhost = filepath.Join(t.TempDir(), "missing")
	lan, cache := newBridge(t), t.TempDir()
	for _, b := range []bench{here, there} {
		b.config.Taps, b.config.Accelerator, b.config.Cache = lan, "auto", cache
	}
	var listener *net.TCPListener
	require.NoError(t, netns.Inside(lan.namespace, func() (err error) {
		listener, err = net.ListenTCP("tcp4", &net.TCPAddr{Port: 7})
		return err
	}))
	defer listener.Close()

	instance := here.instance()
	instance.Spec.Requirements.MemoryMiB, instance.Spec.Image, instance.Image = 128, "tiny", tinyImage(t)
	instance.Network.Port, instance.Network.MAC = "port", "02:00:00:00:00:02"
	here.begin(t, instance)
	t.Log(here.accelerator.Reason)
	here.awaitBoot(t, instance.ID, 1)
	here.types(t, instance.ID, "killall udhcpc; ip address add 192.0.2.2/24 dev eth0; nc 192.0.2.1 7 -e cat & echo $((6 * 7))", "42")
	listener.SetDeadline(time.Now().Add(drivertest.Patience))
	conn, err := listener.Accept()
	require.NoError(t, err)
	defer conn.Close()

	for moves, want := range []bool{false, true, false} {
		if moves > 0 {
			j := newJourney(t, here, there, instance, true)
			j.succeeds(t)
			instance, here, there = j.commit(t), there, here
		}
		sent, echoed := make([]byte, 1<<20), make([]byte, 1<<20)
		rand.Read(sent)
		conn.SetDeadline(time.Now().Add(drivertest.Patience))
		go conn.Write(sent)
		if _, err := io.ReadFull(conn, echoed); err != nil || !bytes.Equal(sent, echoed) {
			t.Fatalf("after %d moves the echo differs: %v", moves, err)
		}
		if got := here.servedByVhost(t, instance.ID); got != want {
			t.Errorf("after %d moves vhost-net is in use: %v, want %v", moves, got, want)
		}
	}
}
