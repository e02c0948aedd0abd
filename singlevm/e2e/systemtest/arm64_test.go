package systemtest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/sudo"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// TestMachineArm64Joins installs the package in an emulated arm64 Debian, which joins an x86-64
// cluster. Its container and its process reach an instance on the other node, and are reached.
func TestMachineArm64Joins(t *testing.T) {
	require.Slow(t)
	if arch.Host().Name != arch.AMD64 {
		t.Skip("the first node runs on this machine, which must be x86-64")
	}
	if require.RanOnOwnMachine(t, prepareArm64) {
		return
	}
	router := machinetest.NewRouter(t, t.TempDir())
	files := router.Directory()
	onHost(t, `cp bin/ciao "$1" && cp "$(ls -t bin/arm64/ciao_*.deb | head -1)" "$1" && chmod -R a+rX "$1"`, files)
	first, err := router.NewServer(t.Context())
	require.NoError(t, err)
	require.NoError(t, first.Boot(t.Context()))
	require.NoError(t, first.Install(t.Context(), filepath.Join(files, "ciao")))
	operator := func(script string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), stepLimit)
		defer cancel()
		said, err := first.Run(ctx, "bash", "-ec", "exec 2>&1; blue() { ciao --admin --tenant blue \"$@\"; }; "+script)
		t.Logf("%s\n%s", script, said)
		require.NoError(t, err)
		return said
	}
	join := regexp.MustCompile(`sudo ciao join \S+ \S+`).FindString(operator("ciao init"))

	arm := bootArm64(t, files)
	arm.run("install the package", mountShare+" && sudo apt install -y /mnt/ciao_*_arm64.deb && dpkg -s ciao | grep qemu-system-arm")
	arm.run("join", join)

	const box = `mkdir -p box/bin && cp /bin/busybox box/bin/ && box/bin/busybox --install box/bin && tar -c -C box --owner 0 --group 0 .`
	archive, err := arm.Run(t.Context(), box+" | base64")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(files, "arm.base64"), []byte(archive), 0o644))
	operator(box + ` >x86.tar; base64 -d arm.base64 >arm.tar
		for name in x86 arm; do ciao create image $name --file $name.tar --visibility public; done
		ciao create tenant blue; ciao list nodes -o wide`)

	// Only the images decide where the instances run.
	for _, one := range [][3]string{{"peer", "container", "x86"}, {"container", "container", "arm"}, {"process", "process", "arm"}} {
		operator(fmt.Sprintf(`echo 'workloads: [{name: %s, kind: %s, image: %s, requirements: {vcpus: 0.5, memory_mib: 64},
			command: [/bin/sh, -c, "mkdir -p /tmp/www && uname -m >/tmp/www/index.html && exec httpd -f -p 8080 -h /tmp/www"]}]' | tr -d '\n\t' >workload.yaml
			blue apply -f workload.yaml; blue create instance %[1]s --name %[1]s --wait --timeout 10m`, one[0], one[1], one[2]))
	}
	const fetch = `blue exec %s -- sh -c 'printf "GET / HTTP/1.0\r\n\r\n" | nc -w 9 %s 8080' | grep -x %s`
	for _, name := range []string{"container", "process"} {
		operator(within(120, fmt.Sprintf(fetch, name, "peer", "x86_64")))
		operator(within(120, fmt.Sprintf(fetch, "peer", name, "aarch64")))
	}
}

// bootArm64 boots a guest that has a port of the test machine's router.
func bootArm64(t *testing.T, files string) *machine {
	tap := &netlink.Tuntap{
		LinkAttrs: netlink.LinkAttrs{Name: "arm"}, Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1,
	}
	require.NoError(t, netlink.LinkAdd(tap))
	defer tap.Fds[0].Close()
	onHost(t, "ip address add 198.18.9.1/24 dev arm && ip link set arm up")
	options := vmtest.Arm64()
	options.MemoryMiB, options.Files = 2000, tap.Fds
	options.Change = func(d *qemu.Machine) {
		sharing(files, "bookworm")(d)
		d.NICs = append(d.NICs, qemu.NIC{TapFD: 3})
	}
	m := &machine{Machine: vmtest.Boot(t, options), t: t}
	m.run("connect to the router", `printf '%s\n' '[Match]' Name=eth1 '[Network]' Address=198.18.9.10/24 '[Route]' Destination=198.18.0.0/16 Gateway=198.18.9.1 |
		sudo tee /etc/systemd/network/05-lan.network && sudo networkctl reload && sudo systemctl start docker && `+patiently("ip route | grep -F 198.18.0.0/16"))
	return m
}

// onHost runs a script in the checkout.
func onHost(t *testing.T, script string, arguments ...string) {
	t.Helper()
	command := exec.CommandContext(t.Context(), "bash", append([]string{"-ec", script, "bash"}, arguments...)...)
	command.Dir = "../../.."
	if said, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, said)
	}
}

// prepareArm64 builds what needs the network, which a test machine lacks.
func prepareArm64(t *testing.T) {
	build := exec.CommandContext(t.Context(), "make", "-o", "build", "packages-arm64")
	build.Dir, build.Stderr = "../../..", t.Output()
	require.NoError(t, sudo.AsCaller(build).Run())
	vmtest.BaseImage(t, vmtest.Arm64())
}
