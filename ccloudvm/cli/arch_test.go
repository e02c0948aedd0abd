package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestArchitectureRefusals(t *testing.T) {
	if arch.Host().Name != arch.AMD64 {
		t.Skip("arm64 must be the foreign architecture")
	}
	t.Chdir(home(t))
	t.Setenv("PATH", t.TempDir())
	for name, text := range map[string]string{"url": "base_image_url: file:///linux-x86_64.img", "mips": "vm: {arch: mips}", "nested": "needs_nested_vm: true"} {
		require.NoError(t, os.WriteFile(name+".yaml", []byte("version: 1\n"+text+"\n"), 0o644))
	}
	for words, want := range map[string]string{
		"debian-12 --arch riscv64":           "use amd64 or arm64",
		"./mips.yaml":                        "vm.arch: unsupported architecture",
		"debian-12 --arch aarch64":           "run `ccloudvm setup --arch arm64`, or install Debian's package qemu-system-arm",
		"debian-12 --arch arm64 --accel kvm": "omit --accel kvm",
		"arch --arch arm64":                  "only for amd64",
		"ciao --arch arm64":                  "install ciao's arm64 package",
		"./url.yaml --arch arm64":            "names an image for amd64",
		"./nested.yaml --arch arm64":         "no nested KVM",
	} {
		if code, _, errs := call(strings.Fields("create " + words)...); code == 0 || !strings.Contains(errs, want) {
			t.Errorf("create %s: %d, %q; want %q", words, code, errs, want)
		}
	}
}

// TestDevelopmentVMArm64 uses what differs on arm64's board: credentials, hot plug, saved memory
// and the power button.
func TestDevelopmentVMArm64(t *testing.T) {
	require.Slow(t)
	p := build(t)
	require.Emulator(t, arch.ARM64)
	t.Cleanup(func() { p.call("", "delete", "--all") })
	shared := t.TempDir()
	require.NoError(t, os.Chmod(shared, 0o755))
	file := filepath.Join(shared, "arm.yaml")
	text := "version: 1\ninherits: debian-12\npackages: [" + strings.Join(vmtest.Arm64().Packages, ", ") + "]\n"
	require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
	says := func(want string, words ...string) {
		t.Helper()
		if got := p.must(words...); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", words, got, want)
		}
	}
	p.must("create", file, "--arch", "arm64", "--image", "build", "--name", "first")
	says("arm64", "status", "-f", "{{.arch}}")
	record, err := os.ReadFile(filepath.Join(strings.TrimSpace(p.must("status", "-f", "{{.directory}}")), "instance.json"))
	if err != nil || !strings.Contains(string(record), `"version": 6`) {
		t.Errorf("an older ccloudvm would boot it as amd64: %v\n%s", err, record)
	}
	p.must("delete", "first")
	p.must("create", file, "--arch", "arm64", "--image", "build", "--name", "vm") // from the layer
	says("vm aarch64", "run", "vm", "--", "uname", "-nm")
	says("tmpfiles.extra", "run", "vm", "--", "sudo", "ls", "/run/credentials/@system")
	p.must("mount", "vm", shared)
	says(text, "run", "vm", "--", "cat", file)
	p.must("unmount", "vm", shared)
	boot := p.must("run", "vm", "--", "cat", "/proc/sys/kernel/random/boot_id")
	p.must("suspend", "vm")
	p.must("resume", "vm")
	says(boot, "run", "vm", "--", "cat", "/proc/sys/kernel/random/boot_id")
	p.must("stop", "vm")
	says("reboot: Power down", "logs", "vm")
}
