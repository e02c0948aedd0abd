package container_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	engine "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/versions"
	"github.com/vishvananda/netlink"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
	"github.com/ciaocloud/ciao/internal/require"
)

func (n *node) wantRunning(t *testing.T, instance driver.Instance) {
	t.Helper()
	if got, err := n.driver.Status(t.Context(), instance.ID); err != nil || got.Condition != driver.Running || got.Generation != instance.Generation {
		t.Fatalf("generation %d is %+v, %v", instance.Generation, got, err)
	}
}

// A hooked container sees what it would see on an engine network, with and without IPv6.
func TestHookMatchesEngineNetwork(t *testing.T) {
	require.Docker(t)
	hooked, networked := newNode(t, ""), newNetworkedNode(t)
	script := "ip -o addr | cut -d' ' -f2- | grep -v fe80; ip route; cat /etc/hostname; stat -c '%a %u' /etc/hosts /etc/resolv.conf"
	if versions.LessThan(hooked.engine.ClientVersion(), "1.44") { // newer engines format them differently
		script += "; cat /etc/hosts /etc/resolv.conf"
	}
	for _, families := range []int{2, 1} {
		var saw []string
		for _, n := range []*node{hooked, networked} {
			instance := n.instance(t, script)
			instance.Name, instance.Network.Addresses = "web", instance.Network.Addresses[:families]
			instance.Spec.Hosts = []cluster.HostEntry{{Name: "six", Address: "2001:db8::1"}}
			saw = append(saw, n.output(t, instance))
		}
		if saw[0] != saw[1] {
			t.Errorf("a hooked container saw\n%s\nand the other one\n%s", saw[0], saw[1])
		}
	}
	if got := hooked.networks(t); got != 0 {
		t.Errorf("hooked containers have %d engine networks", got)
	}
}

// A launcher dies before a start, and another one while the container runs.
func TestHookOutlastsLaunchers(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	instance := n.instance(t, "echo ran; "+untilStopped)
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	// A child that inherited the descriptor would keep a dead launcher's hook open, and hang
	// starts.
	if open, err := exec.Command("ls", "-l", "/proc/self/fd").Output(); err != nil || bytes.Contains(open, []byte("/dev/fuse")) {
		t.Errorf("a child process has\n%s%v", open, err)
	}
	n.stopPlugin()
	if err := n.driver.Start(t.Context(), instance.ID); !errors.Is(err, cluster.ErrUnavailable) {
		t.Fatalf("a start without a hook: %v", err)
	}
	var output bytes.Buffer
	if err := n.driver.Logs(t.Context(), instance.ID, -1, false, &output); err != nil || output.Len() > 0 {
		t.Errorf("the program printed %q without its network, %v", &output, err)
	}
	n.stopPlugin = serve(t, n.config)
	n.run(t, instance)
	n.stopPlugin()
	n.stopPlugin = serve(t, n.config)
	// Nobody makes a new port, so the new plugin must have taken back the old one.
	require.NoError(t, n.driver.Stop(t.Context(), instance.ID, time.Second))
	instance.Generation = 2
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	require.NoError(t, n.driver.Start(t.Context(), instance.ID))
	n.wantRunning(t, instance)

	require.NoError(t, n.driver.Delete(t.Context(), instance.ID))
	info, err := n.engine.Info(t.Context())
	require.NoError(t, err)
	hook := netplugin.HookOf(n.config.Cluster, n.config.Node)
	for _, directory := range []string{string(hook), filepath.Join(info.DockerRootDir, netplugin.Name(n.config.Cluster, n.config.Node))} {
		if left, err := filepath.Glob(filepath.Join(directory, instance.ID+"*")); err != nil || len(left) > 0 {
			t.Errorf("the deleted instance left %v, %v", left, err)
		}
	}
	n.stopPlugin()
	if _, err := os.Stat(string(hook)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the hook is still there: %v", err)
	}
}

// The start waits for the node to make a lost port again, and the program does not run before.
func TestHookWithoutPort(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	instance := n.instance(t, untilStopped)
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	port, err := netlink.LinkByName(instance.Network.Port)
	require.NoError(t, err)
	require.NoError(t, netlink.LinkDel(port))
	if err := n.driver.Start(t.Context(), instance.ID); !errors.Is(err, cluster.ErrUnavailable) {
		t.Fatalf("a start without a port: %v", err)
	}
	if got, err := n.driver.Status(t.Context(), instance.ID); err != nil || !got.Started.IsZero() {
		t.Errorf("it is %+v, %v", got, err)
	}
	n.run(t, instance)
	n.wantRunning(t, instance)
}

func TestHookRefusesAnotherContainer(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	instance := n.instance(t, "")
	hook := netplugin.HookOf(n.config.Cluster, n.config.Node)
	end := netplugin.Endpoint{Port: instance.Network.Port, MAC: instance.Network.MAC, Address: instance.Network.Places()[0].Address}
	require.NoError(t, hook.Expect(instance.ID, netplugin.Ticket{Container: random(32), Endpoint: end}))
	labels := map[string]string{container.LabelCluster: n.config.Cluster, container.LabelNode: n.config.Node}
	other, err := n.engine.ContainerCreate(t.Context(),
		&engine.Config{Image: busybox, Cmd: []string{"sleep", "1000"}, NetworkDisabled: true, Labels: labels},
		&engine.HostConfig{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: hook.Source(instance.ID), Target: "/hook"}}}, nil, nil, "")
	require.NoError(t, err)
	if err := n.engine.ContainerStart(t.Context(), other.ID, engine.StartOptions{}); err == nil || !strings.Contains(err.Error(), string(hook)) {
		t.Errorf("its start: %v", err)
	}
	if _, err := netlink.LinkByName(instance.Network.Port); err != nil {
		t.Errorf("the port is gone: %v", err)
	}
}

// An engine that cannot see the hook, as on a node without FUSE, gets a network.
func TestWithoutHook(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	require.NoError(t, netplugin.HookOf(n.config.Cluster, n.config.Node).Remove())
	instance := n.instance(t, untilStopped)
	n.run(t, instance)
	if got := n.networks(t); got != 1 {
		t.Errorf("%d networks", got)
	}
}

// A user must not be told that the container's files are gone.
func TestHookIsLost(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	instance := n.instance(t, untilStopped)
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	require.NoError(t, netplugin.HookOf(n.config.Cluster, n.config.Node).Remove())
	for what, err := range map[string]error{
		"start": n.driver.Start(t.Context(), instance.ID),
		"copy":  n.driver.CopyOut(t.Context(), instance.ID, driver.Copy{Path: "/bin"}, io.Discard),
	} {
		if !errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), "restore /dev/fuse") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestContainerOfReleasedVersionKeepsItsNetwork(t *testing.T) {
	require.Docker(t)
	n := newNetworkedNode(t)
	instance := n.instance(t, untilStopped)
	n.run(t, instance)
	before := n.networkOf(t, instance)
	n.networked = false
	n.driver = n.open(t)
	for _, instance.Generation = range []uint64{1, 2} {
		n.run(t, instance)
		n.wantRunning(t, instance)
	}
	if after := n.networkOf(t, instance); after != before {
		t.Errorf("its network changed from %s to %s", before, after)
	}
	require.NoError(t, errors.Join(n.driver.Delete(t.Context(), instance.ID), n.driver.Clean(t.Context())))
	if got := n.networks(t); got != 0 {
		t.Errorf("%d networks are left", got)
	}
}
