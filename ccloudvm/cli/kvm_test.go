package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

// slowToStop is a workload with a unit that needs a timer, not the processor, to stop.
const slowToStop = `version: 1
inherits: debian-12
vm: {mem_mib: 512}
---
#cloud-config
runcmd:
- systemd-run --unit=slow --remain-after-exit -p 'ExecStop=/bin/sh -c "sleep 20; echo slow unit stopped > /dev/console"' true
`

// TestDevelopmentVMOnKVM runs ccloudvm with KVM on any host, in a guest whose emulated processor
// has virtualisation. It needs a core to itself, because ccloudvm takes that KVM to be fast.
//
//test:slots 4
func TestDevelopmentVMOnKVM(t *testing.T) {
	require.Release(t)
	if !arch.Host().PC {
		require.NotApplicable(t, "arm64 guests have no nested KVM")
	}
	p := build(t)
	t.Cleanup(func() { p.call("", "delete", "--all") })
	p.hostWithKVM()
	// inHost runs a script as the guest's ordinary user, and returns all that it prints.
	inHost := func(script string, want ...string) {
		t.Helper()
		_, out := p.call("", "run", "host", "--", "sh", "-ec", "exec 2>&1; unset HTTP_PROXY http_proxy; "+script+"; echo succeeded")
		t.Log(out)
		for _, text := range append(want, "succeeded\n") {
			if !strings.Contains(out, text) {
				t.Fatalf("%s: the output lacks %q", script, text)
			}
		}
	}
	const (
		usesKVM = `ls -l /proc/$(pgrep -u "$USER" qemu-system)/fd | grep anon_inode:kvm-vcpu; [ "$(ccloudvm run second -- systemd-detect-virt)" = kvm ]`
		// An emulated AMD processor never has Intel's vmx.
		loseFeature = `sed -i 's/"features": *\[/&"vmx",/' `
		state       = "~/.local/share/ccloudvm/"
	)
	inHost(`[ "$(id -u)" != 0 ]; ccloudvm create ./slow.yaml --image build --name first --accel kvm --timeout 30m; ccloudvm delete first`, "KVM is used")
	inHost("ccloudvm create ./slow.yaml --image build --name second", "wake: ok")
	inHost("ccloudvm mount second shared:/shared; " + usesKVM)

	inHost("ccloudvm run second -- touch /run/lock/kept; ccloudvm suspend second; cd " + state + "instances/second; cp suspended.json ~; " + loseFeature + "suspended.json")
	inHost("if ccloudvm resume second; then exit 1; fi; cp suspended.json "+state+"instances/second", "no longer provides vmx")
	inHost("ccloudvm resume second; ccloudvm run second -- ls /run/lock/kept /shared/file; " + usesKVM)

	inHost("ccloudvm stop second; ccloudvm logs second", "waiting for second to shut down", "slow unit stopped", "second: the guest shut down")

	// The boot that follows would take minutes, and show nothing new.
	inHost(loseFeature + state + "layers/*/layer.json; { ccloudvm create ./slow.yaml --image build --name third 2>&1 & } | grep -m1 'no longer provides vmx'")
}

// hostWithKVM creates the VM "host", in which the user has KVM, ccloudvm and the image debian-12.
func (p *binary) hostWithKVM() {
	t := p.t
	store, err := image.Open("")
	require.NoError(t, err)
	debian, err := store.Build(t.Context(), image.Recipe{Suite: "bookworm"}, nil)
	require.NoError(t, err)
	const host = "version: 1\ninherits: debian-12\nneeds_nested_vm: true\npackages: [qemu-system-x86, qemu-utils]\n"
	for name, text := range map[string]string{"host.yaml": host, "slow.yaml": slowToStop} {
		require.NoError(t, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o644))
	}
	// QEMU's emulation of virtualisation is safe only with one CPU.
	p.must("create", "./host.yaml", "--image", "build", "--accel", "tcg", "--cpus", "1", "--mem", "3G", "--mount", filepath.Dir(debian.Disk)+":/image,ro")
	p.must("copy", "host", p.path, "ccloudvm")
	p.must("copy", "host", "slow.yaml", "slow.yaml")
	// The inner guest is emulated too, so it gets the kernel arguments that make emulation faster.
	p.must("run", "host", "--", "sh", "-ec", `sudo install ccloudvm /usr/local/bin; sudo usermod -aG kvm "$USER"
		mkdir -p shared .cache/ccloudvm/images/built; touch shared/file
		cp -r --sparse=always /image ".cache/ccloudvm/images/built/$0"
		sed -i 's/ quiet / quiet norandmaps init_on_alloc=0 cryptomgr.notests rcupdate.rcu_expedited=1 /' .cache/ccloudvm/images/built/*/image.json`, filepath.Base(filepath.Dir(debian.Disk)))
}
