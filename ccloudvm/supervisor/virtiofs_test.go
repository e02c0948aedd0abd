package supervisor

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOldVirtiofsdServesOnlyWritableMounts(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	require.NoError(t, os.WriteFile(dir+"/virtiofsd", []byte("#!/bin/sh\necho --shared-dir --uid-map"), 0o755))
	if _, recent := findVirtiofsd(t.Context()); recent {
		require.NotApplicable(t, "this machine has a recent virtiofsd")
	}
	d, err := newVirtiofsd(t.Context(), qemu.Share{Path: dir})
	if err != nil || strings.Contains(d.cmd.String(), "--translate") || d.squash != (os.Geteuid() != 0) {
		t.Errorf("a writable mount: %+v, %v", d, err)
	}
	if _, err := newVirtiofsd(t.Context(), qemu.Share{Path: dir, ReadOnly: true}); err == nil {
		t.Error("a read-only mount would be writable")
	}
}

func TestSquashedOwners(t *testing.T) {
	require.Command(t, "python3")
	const script = `import os
ids = lambda: (os.getresuid(), os.getresgid(), os.getgroups(), os.stat(".")[4:6])
before = ids()
os.setgroups([4321]); os.setresgid(-1, 4321, -1); os.setresuid(-1, 4321, -1)
os.chown(".", 4321, 4321, dir_fd=os.open(".", os.O_PATH))
assert ids() == before`
	cmd := exec.CommandContext(t.Context(), "python3", "-c", script)
	cmd.Dir = t.TempDir()
	if out, err := withOwnersSquashed(cmd.CombinedOutput); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	if os.Chown(cmd.Dir+"/missing", 4321, 4321) == nil {
		t.Error("the filter applies to the caller")
	}
}
