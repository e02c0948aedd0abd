package cgroup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

// tree makes files with content below a directory, and the directories that they need.
func tree(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for path, content := range files {
		path = filepath.Join(root, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// Groups are made in the node's home, whose controllers are ours, and the root is left as it is.
func TestMakeInHome(t *testing.T) {
	const home = "system.slice/ciao-lab-1-instances.service"
	root := tree(t, map[string]string{
		"cgroup.controllers": "cpu memory pids\n", "cgroup.subtree_control": "memory\n",
		home + "/cgroup.subtree_control": "", home + "/keeper/cgroup.procs": "",
	})
	join, err := Make(root, home+"/ciao-lab-1-vm-x", Limits{CPU: cluster.VCPU / 2, MemoryMiB: 1, Pids: 9})
	if want := filepath.Join(root, home, "ciao-lab-1-vm-x", "cgroup.procs"); err != nil || !slices.Equal(join, []string{want}) {
		t.Fatalf("joined by %v, %v; want %s", join, err, want)
	}
	for path, want := range map[string]string{
		"cgroup.subtree_control":             "memory\n",
		home + "/cgroup.subtree_control":     "+cpu +memory +pids",
		home + "/ciao-lab-1-vm-x/cpu.max":    "50000 100000",
		home + "/ciao-lab-1-vm-x/memory.max": "1048576",
	} {
		if got, err := os.ReadFile(filepath.Join(root, path)); err != nil || string(got) != want {
			t.Errorf("%s is %q, %v; want %q", path, got, err, want)
		}
	}
	if got := List(root, "ciao-lab-1"); !slices.Equal(got, []string{"ciao-lab-1-vm-x"}) {
		t.Errorf("listed: %v", got)
	}
	if err := Raise(root, "ciao-lab-1-vm-x", Limits{MemoryMiB: 2, Pids: 9}); err != nil {
		t.Error(err)
	}
	if got, _ := number(filepath.Join(root, home, "ciao-lab-1-vm-x", "memory.max")); got != 2<<20 {
		t.Errorf("raised to %d", got)
	}
}

// Only systemd with version 2 is asked for a home.
func TestDelegates(t *testing.T) {
	unified := tree(t, map[string]string{"cgroup.controllers": ""})
	other := t.TempDir()
	for _, test := range []struct {
		root, booted string
		want         bool
	}{{unified, other, true}, {unified, other + "/none", false}, {other, other, false}} {
		if got := delegates(test.root, test.booted); got != test.want {
			t.Errorf("%+v: %t", test, got)
		}
	}
}
