package qemu

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestTrialGuestReachesItsExitUnderEmulation(t *testing.T) {
	require.QEMU(t)
	result, err := Prober{}.trial(t.Context(), Accelerator{Kind: TCG}, emulationLimit)
	if err != nil || result.Failure != "" {
		t.Fatalf("trial under TCG = %q, %v; want the guest to run", result.Failure, err)
	}
}

func TestArm64TrialGuestPowersOff(t *testing.T) {
	require.Slow(t) // only that tier installs the emulator
	require.Emulator(t, "arm64")
	result, err := Prober{Arch: "arm64"}.trial(t.Context(), Accelerator{Kind: TCG}, emulationLimit)
	if err != nil || result.Failure != "" {
		t.Fatalf("trial under TCG = %q, %v; want the guest to run", result.Failure, err)
	}
}

func TestChooseAgreesWithATrialOfTheRealThing(t *testing.T) {
	require.QEMU(t)
	dir := t.TempDir()
	a, err := Prober{CacheDir: dir}.Choose(t.Context(), "auto")
	require.NoError(t, err)
	t.Log(a.Reason)
	if a.Kind == "" || a.Reason == "" {
		t.Fatalf("Choose = %+v, want a kind and a reason", a)
	}
	if a.Provisional {
		return // the host is too busy for a result
	}
	again, err := Prober{CacheDir: dir}.Choose(t.Context(), "auto")
	if err != nil || again != a {
		t.Errorf("second Choose = %+v, %v; want %+v from the cache", again, err, a)
	}
}

// A trial as another user tells what that user's machines can do.
func TestTrialAsAnotherUser(t *testing.T) {
	require.QEMU(t)
	require.Root(t)
	closed, directory := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", closed)
	require.NoError(t, errors.Join(os.Chmod(closed, 0o700), os.Chmod(directory, 0o755), os.Chmod(filepath.Dir(directory), 0o755)))
	device := filepath.Join(directory, "kvm")
	require.NoError(t, os.WriteFile(device, nil, 0o600))
	nobody := Prober{Device: device, As: []string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"}}
	if result, err := nobody.trial(t.Context(), Accelerator{Kind: TCG}, emulationLimit); err != nil || result.Failure != "" {
		t.Errorf("emulated, as nobody: %q, %v", result.Failure, err)
	}
	nobody.Binary = filepath.Join(directory, "qemu")
	require.NoError(t, os.WriteFile(nobody.Binary, []byte("#!/bin/sh\n: <>"+device+" || exit 1\nexit 85\n"), 0o755))
	if a, err := nobody.Choose(t.Context(), "auto"); err != nil || a.Kind != TCG {
		t.Errorf("a device that nobody may open: %+v, %v", a, err)
	}
	require.NoError(t, os.Chmod(device, 0o666))
	if a, err := nobody.Choose(t.Context(), "auto"); err != nil || a.Kind != KVM {
		t.Errorf("a device that everybody may open: %+v, %v", a, err)
	}
}

func TestTimeOutIsNotCached(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := Prober{CacheDir: dir, Device: filepath.Join(dir, "kvm"), Binary: filepath.Join(dir, "qemu")}
	require.NoError(t, os.WriteFile(p.Device, nil, 0o600))
	require.NoError(t, os.WriteFile(p.Binary, []byte(`#!/bin/sh
case "$*" in *"accel kvm"*) [ -e "$0.idle" ] || exec sleep 60 ;; esac; exit 85`), 0o755))
	if a, err := p.Choose(t.Context(), "auto"); err != nil || a.Kind != TCG || !a.Provisional {
		t.Errorf("on a busy host: %+v, %v", a, err)
	}
	require.NoError(t, os.WriteFile(p.Binary+".idle", nil, 0o600))
	if a, err := p.Choose(t.Context(), "auto"); err != nil || a.Kind != KVM {
		t.Errorf("afterwards: %+v, %v", a, err)
	}
}

func TestChoose(t *testing.T) {
	script := func(body string) string {
		path := filepath.Join(t.TempDir(), "qemu")
		require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\n"+body+"\n"), 0o755))
		return path
	}
	device := filepath.Join(t.TempDir(), "kvm")
	require.NoError(t, os.WriteFile(device, nil, 0o600))
	for _, c := range []struct {
		name, want string
		prober     Prober
		kind       Kind
		reason     string // part of the reason or of the error
	}{
		{"no device", "auto", Prober{Device: "/nonexistent", Binary: script("exit 85")}, TCG, "/nonexistent is missing"},
		{"guest ran", "auto", Prober{Device: device, Binary: script("exit 85")}, KVM, "a trial guest ran"},
		{"guest ran, demanded", "kvm", Prober{Device: device, Binary: script("exit 85")}, KVM, "a trial guest ran"},
		{"aborts", "auto", Prober{Device: device, Binary: script("echo 'qemu: error: failed to set MSR 0x10a' >&2; kill -ABRT $$")}, TCG, "failed to set MSR 0x10a"},
		{"slow once", "auto", Prober{Device: device, Binary: script(`mkdir "$0.ran" && exec sleep 60; exit 85`)}, KVM, "a trial guest ran"},
		{"aborts, demanded", "kvm", Prober{Device: device, Binary: script("kill -ABRT $$")}, "", "KVM does not work here"},
		{"emulation demanded", "tcg", Prober{Binary: "/nonexistent"}, TCG, "was requested"},
		{"unknown", "xen", Prober{}, "", `unknown accelerator "xen"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a, err := c.prober.Choose(t.Context(), c.want)
			text := a.Reason
			if err != nil {
				text = err.Error()
			}
			if a.Kind != c.kind || !strings.Contains(text, c.reason) {
				t.Errorf("Choose(%q) = %+v, %v; want kind %q and %q", c.want, a, err, c.kind, c.reason)
			}
		})
	}
}
