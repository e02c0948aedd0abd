package instance

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// stoppedInstance is the one of testdata with a disk, without a guest on it.
func stoppedInstance(t *testing.T) *Manager {
	t.Helper()
	require.QEMU(t)
	m := newManager(t.TempDir())
	require.NoError(t, os.CopyFS(m.Layout.State, os.DirFS("testdata/first")))
	base, err := m.Images.Ensure(t.Context(), image.Request{}, nil)
	require.NoError(t, err)
	r, err := m.Layout.Load("web")
	require.NoError(t, err)
	r.Image, r.Shares, r.Spec.VM.Mounts, r.Spec.BIOS = base, nil, nil, ""
	r.Spec.VM.Ports = append(r.Spec.VM.Ports, ccloudvm.Port{Host: 18081, Guest: 81, HostIP: "127.0.0.1"})
	require.NoError(t, m.Layout.Save(r))
	os.Remove(m.Layout.File("web", state.DiskFile))
	if out, err := exec.CommandContext(t.Context(), "qemu-img", "create", "-q", "-f", "qcow2", "-F", "qcow2", "-b", base.Disk, m.Layout.File("web", state.DiskFile), "64M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	require.NoError(t, state.WriteFile(m.Layout.File("web", state.UserDataFile), []byte("#cloud-config\n{\n  \"hostname\": \"web\",\n  \"users\": []\n}\n")))
	return m
}

// TestClone: a copy has nothing of the first that should be unique.
func TestClone(t *testing.T) {
	m := stoppedInstance(t)
	if _, err := m.TakeSnapshot(t.Context(), "web", "old", false); err != nil {
		t.Fatal(err)
	}
	seen := map[string]string{}
	for _, name := range []string{"", "other"} {
		clones, err := m.Clone(t.Context(), "web", CloneOptions{Names: []string{name}})
		require.NoError(t, err)
		made := clones[0]
		if want := map[string]string{"": "web-2", "other": "other"}[name]; made.Name != want || made.State != ccloudvm.StateStopped || made.MemMiB != 256 {
			t.Errorf("%+v; want %s, stopped", made, want)
		}
		if list, err := m.Snapshots(made.Name); err != nil || len(list) > 0 {
			t.Errorf("a copy has the snapshots %v, %v", list, err)
		}
	}
	for _, name := range []string{"web", "web-2", "other"} {
		r, err := m.Layout.Load(name)
		require.NoError(t, err)
		for what, value := range map[string]string{
			"UUID": r.UUID, "address": r.Address.String(), "host key": r.HostKey, "machine-id": r.MachineID,
		} {
			if other := seen[what+value]; other != "" {
				t.Errorf("%s and %s share the %s %q", other, name, what, value)
			}
			seen[what+value] = name
		}
		if config, err := os.ReadFile(m.Layout.File(name, state.UserDataFile)); err != nil || !strings.Contains(strings.ReplaceAll(string(config), "\"hostname\"", "hostname"), "hostname: \""+name+"\"") {
			t.Errorf("the seed of %s: %v\n%s", name, err, config)
		}
		for _, p := range r.Spec.VM.Ports {
			if name != "web" && p.HostIP != "" {
				t.Errorf("%s has port %d of %s, too", name, p.Host, p.HostIP)
			}
		}
	}
	if _, err := m.Clone(t.Context(), "web", CloneOptions{Names: []string{"other"}}); !errors.Is(err, ccloudvm.ErrExists) {
		t.Errorf("a taken name: %v", err)
	}
}

func TestRename(t *testing.T) {
	m := stoppedInstance(t)
	for _, name := range []string{"a b", ""} {
		if err := m.Rename(t.Context(), "web", name); !errors.Is(err, ccloudvm.ErrInvalid) {
			t.Errorf("to %q, which is no name: %v", name, err)
		}
	}
	require.NoError(t, m.Rename(t.Context(), "web", "shop"))
	if i, err := m.Get(t.Context(), "shop"); err != nil || i.Name != "shop" || i.State != ccloudvm.StateStopped {
		t.Errorf("%+v, %v", i, err)
	}
	for _, file := range []string{state.UserDataFile, "ssh.config"} {
		if text, err := os.ReadFile(m.Layout.File("shop", file)); err != nil || !strings.Contains(string(text), "shop") || strings.Contains(string(text), "web") {
			t.Errorf("%s: %v\n%s", file, err, text)
		}
	}
	if left, _ := filepath.Glob(m.Layout.Dir("web") + "*"); len(left) > 0 {
		t.Errorf("%v are left", left)
	}
}

// TestEdit changes a stopped instance.
func TestEdit(t *testing.T) {
	m := stoppedInstance(t)
	disk := func() string {
		out, err := exec.Command("qemu-img", "info", "--output=json", m.Layout.File("web", state.DiskFile)).Output()
		require.NoError(t, err)
		return string(out)
	}
	before, err := m.Layout.Load("web")
	require.NoError(t, err)
	size := before.Spec.VM.DiskGiB + 1
	later, err := m.Edit(t.Context(), "web", state.Overrides{CPUs: 3, DiskGiB: size}, Removal{Ports: []ccloudvm.Port{{Host: 18081}}})
	if err != nil || len(later) > 0 {
		t.Fatalf("%v, %v", later, err)
	}
	after, err := m.Layout.Load("web")
	if err != nil || after.Spec.VM.CPUs != 3 || after.Spec.VM.DiskGiB != size || len(after.Spec.VM.Ports) != len(before.Spec.VM.Ports)-1 || !strings.Contains(disk(), fmt.Sprintf(`"virtual-size": %d`, size<<30)) {
		t.Errorf("%+v, %v\n%s", after.Spec.VM, err, disk())
	}
	for _, p := range []ccloudvm.Port{{Host: 18082, Guest: 81}, {Host: 18083, Guest: 81}, {Host: 18083, Guest: 81}} {
		_, err := m.Edit(t.Context(), "web", state.Overrides{Ports: []ccloudvm.Port{p}, KeepPorts: true}, Removal{})
		require.NoError(t, err)
	}
	if added, err := m.Layout.Load("web"); err != nil || len(added.Spec.VM.Ports) != len(after.Spec.VM.Ports)+2 {
		t.Errorf("two ports were added to one of the guest: %+v, %v", added, err)
	}
	if _, err := m.Edit(t.Context(), "web", state.Overrides{MemMiB: 2}, Removal{}); !errors.Is(err, ccloudvm.ErrInvalid) || errors.Is(err, ccloudvm.ErrHost) {
		t.Errorf("too little memory: %v, want a wrong argument", err)
	}
	for text, edit := range map[string]func() ([]string, error){
		"can only grow": func() ([]string, error) { return m.Edit(t.Context(), "web", state.Overrides{DiskGiB: 1}, Removal{}) },
		"has no static forward": func() ([]string, error) {
			return m.Edit(t.Context(), "web", state.Overrides{}, Removal{Ports: []ccloudvm.Port{{Host: 1}}})
		},
		"cannot be removed": func() ([]string, error) {
			return m.Edit(t.Context(), "web", state.Overrides{}, Removal{Ports: []ccloudvm.Port{{Host: ccloudvm.DefaultSSHHostPort}}})
		},
		"is not shared with": func() ([]string, error) {
			return m.Edit(t.Context(), "web", state.Overrides{}, Removal{Mounts: []string{"/nowhere"}})
		},
		"cannot share": func() ([]string, error) {
			return m.Edit(t.Context(), "web", state.Overrides{Mounts: []ccloudvm.Mount{{Tag: "x", Path: "/nowhere"}}}, Removal{})
		},
		"cannot attach": func() ([]string, error) {
			return m.Edit(t.Context(), "web", state.Overrides{Drives: []ccloudvm.Drive{{Path: "/nowhere", Format: "raw"}}}, Removal{})
		},
		"no snapshot \"new\"": func() ([]string, error) { return nil, m.RestoreSnapshot(t.Context(), "web", "new") },
	} {
		if _, err := edit(); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%v; want %q", err, text)
		}
	}
}

// TestDiskNeverShrinks: sizes in a record cannot make a disk smaller than it is, or than its base.
func TestDiskNeverShrinks(t *testing.T) {
	m := stoppedInstance(t)
	disk, top := m.Layout.File("web", state.DiskFile), filepath.Join(t.TempDir(), "top")
	shell(t, `qemu-img resize "$1" 200G`, disk)
	require.NoError(t, disks.Overlay(t.Context(), disk, top, 5))
	shell(t, `qemu-img info "$1" | grep "virtual size: 200 GiB"`, top)
	if _, err := m.Edit(t.Context(), "web", state.Overrides{DiskGiB: 199}, Removal{}); !errors.Is(err, ccloudvm.ErrInvalid) || !strings.Contains(err.Error(), "200 GiB") {
		t.Errorf("edit = %v", err)
	}
}

// TestCopyBootsLikeItsOriginal: a copy, and a copy of that, keep what applies to every boot.
func TestCopyBootsLikeItsOriginal(t *testing.T) {
	m := stoppedInstance(t)
	original := "#cloud-config\n{\n  \"hostname\": \"web\",\n  \"bootcmd\": [\"echo boot\"], \"runcmd\": [\"echo once\"], \"growpart\": {\"mode\": \"off\"}\n}\n"
	require.NoError(t, state.WriteFile(m.Layout.File("web", state.UserDataFile), []byte(original)))
	for _, names := range [][2]string{{"web", "a"}, {"a", "b"}} {
		_, err := m.Clone(t.Context(), names[0], CloneOptions{Names: []string{names[1]}})
		require.NoError(t, err)
		text, err := os.ReadFile(m.Layout.File(names[1], state.UserDataFile))
		require.NoError(t, err)
		for part, want := range map[string]int{`"echo boot"`: 1, `"cloud-init-per",`: 1, `"mode": "off"`: 1, "echo once": 0} {
			if got := strings.Count(string(text), part); got != want {
				t.Errorf("the seed of %s has %s %d times, want %d", names[1], part, got, want)
			}
		}
	}
}
