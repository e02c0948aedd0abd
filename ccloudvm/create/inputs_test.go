package create

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/templates"
)

// TestInputs: a layer is valid only while the directories that its set-up read are the same.
func TestInputs(t *testing.T) {
	src := ccloudvm.Mount{Tag: "src", Path: t.TempDir(), GuestPath: "/src"}
	file := filepath.Join(src.Path, "sub", "setup.sh")
	require.NoError(t, errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("A"), 0o600)))
	if _, err := inputsOf(t.Context(), []ccloudvm.Mount{src}, time.Now().Add(-time.Hour)); err == nil {
		t.Error("a set-up that wrote into its mount can be cached")
	}
	inputs, err := inputsOf(t.Context(), []ccloudvm.Mount{src}, time.Now().Add(time.Hour))
	require.NoError(t, err)
	valid := func(mounts ...ccloudvm.Mount) bool {
		return (&matcher{mounts, map[string]string{}}).stale(t.Context(), inputs) == ""
	}
	other, moved := ccloudvm.Mount{Path: t.TempDir(), GuestPath: "/src"}, ccloudvm.Mount{Path: src.Path, GuestPath: "/work"}
	if !valid(src) || !valid(moved, src) {
		t.Error("the layer is not valid for the same directory")
	}
	if valid() || valid(other) || valid(moved) {
		t.Error("the layer is valid without the directory at its place")
	}
	info, err := os.Stat(file)
	require.NoError(t, err)
	eventually(t, "an edit that keeps the size and the mtime is noticed", func() bool { // ctime is coarse
		require.NoError(t, errors.Join(os.WriteFile(file, []byte("B"), 0o600), os.Chtimes(file, time.Time{}, info.ModTime())))
		return !valid(src)
	})
}

func TestCacheIgnore(t *testing.T) {
	c := &creation{record: &state.Record{}}
	c.record.Spec.CacheIgnore = []string{"checkout", "/data"}
	c.record.Spec.VM.Mounts = []ccloudvm.Mount{{Tag: "checkout", Path: "/a"}, {Tag: "path-1", Path: "/a"}, {Tag: "path-2", Path: "/b", GuestPath: "/data"}, {Tag: "path-3", Path: "/c"}}
	if got := c.trackedMounts(); len(got) != 1 || got[0].Path != "/c" {
		t.Errorf("tracked are %v, want only /c", got)
	}
}

func TestNamesItself(t *testing.T) {
	for config, want := range map[string]bool{`{"hostname": "vm"}`: false, `{"hostname": "db"}`: true, `{"fqdn": "vm.example"}`: true} {
		if got := namesItself([]byte(config), "vm"); got != want {
			t.Errorf("%s: %t", config, got)
		}
	}
}

// TestAccessedMounts runs conclude.sh on the files of a guest.
func TestAccessedMounts(t *testing.T) {
	root := t.TempDir()
	counts := func(used int) string {
		return fmt.Sprintf("      CPU0 CPU1\n 24:  0  0  PCI-MSI 49152-edge  virtio1-config\n 25:  3  1  PCI-MSI 49153-edge  virtio1-requests\n"+
			" 26:  4  %d  PCI-MSI 65537-edge  virtio12-requests\n 27:  0  0  PCI-MSI 1-edge  virtio3-requests\n 28:  7  0  PCI-MSI 2-edge  virtio4-requests\n", used)
	}
	files := map[string]string{"proc/interrupts": counts(2), "run/ccloudvm-mounted-idle": counts(1), "run/ccloudvm-mounted-read": counts(1)}
	for device, tag := range map[string]string{"virtio1": "idle", "virtio12": "read", "virtio3": "unmounted", "virtio4": "own"} {
		files["sys/bus/virtio/devices/"+device+"/mount_tag"] = tag + "\x00"
	}
	// Of two virtiofs devices, one was used. The kernel names only the tag of the other.
	files["sys/bus/virtio/devices/virtio3/device"], files["sys/bus/virtio/devices/virtio4/device"] = "0x001a\n", "0x001a\n"
	files["sys/fs/virtiofs/0/tag"] = "fast\n"
	for name, text := range files {
		path := filepath.Join(root, name)
		require.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)))
	}
	require.NoError(t, os.Symlink("../../../bus/virtio/devices/virtio3", root+"/sys/fs/virtiofs/0/device"))
	script, err := templates.Read("ccloudvm/conclude.sh")
	require.NoError(t, err)
	script = strings.NewReplacer("/var/", root+"/var/", "/run/", root+"/run/", "/sys/", root+"/sys/", "/proc/", root+"/proc/").Replace(script)
	out, err := exec.Command("sh", "-c", script, "conclude", "idle", "read", "unmounted", "own", "fast", "unknown").CombinedOutput()
	if want := "read\nown\nunknown\n"; err != nil || string(out) != want {
		t.Errorf("accessed: %q, %v; want %q", out, err, want)
	}
}
