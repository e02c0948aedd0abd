package instance

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSortShares(t *testing.T) {
	started := []ccloudvm.Share{{Mount: ccloudvm.Mount{Tag: "src", Path: "/src"}, Backend: ccloudvm.Backend9P}}
	for name, test := range map[string]struct {
		mount       ccloudvm.Mount
		there, late int
	}{
		"as it was started":          {ccloudvm.Mount{Tag: "src", Path: "/src"}, 1, 0},
		"a new one":                  {ccloudvm.Mount{Tag: "data", Path: "/data", ReadOnly: true}, 0, 1},
		"the tag of another folder":  {ccloudvm.Mount{Tag: "src", Path: "/data"}, 0, 0},
		"read-only, where it writes": {ccloudvm.Mount{Tag: "src", Path: "/src", ReadOnly: true}, 0, 0},
		"a model that no port has":   {ccloudvm.Mount{Tag: "data", Path: "/data", SecurityModel: "mapped-xattr"}, 0, 0},
	} {
		there, late := sortShares([]ccloudvm.Share{{Mount: test.mount, Backend: ccloudvm.Backend9P}}, started, false)
		if len(there) != test.there || len(late) != test.late {
			t.Errorf("%s: there are %v, and %v can be plugged in", name, there, late)
		}
	}
	for _, tag := range []string{"src", "new"} {
		wanted := ccloudvm.Share{Mount: ccloudvm.Mount{Tag: tag, Path: "/src"}, Backend: ccloudvm.BackendVirtiofs}
		if there, late := sortShares([]ccloudvm.Share{wanted}, started, false); len(there)+len(late) > 0 {
			t.Errorf("the virtiofs share %s does not wait for the next start", tag)
		}
	}
	started[0].Backend = ccloudvm.BackendVirtiofs
	if there, _ := sortShares(started, started, false); len(there) != 1 {
		t.Error("the fixed virtiofs device of an earlier release is not used")
	}
	if _, late := sortShares(started, started, true); len(late) != 1 {
		t.Error("a removable virtiofs device is not plugged in again")
	}
}

func TestVirtiofsFallsBackTo9P(t *testing.T) {
	require.Command(t, "python3", arch.Host().QEMU)
	if maxOpenFiles() < minOpenFiles {
		t.Skip("`ulimit -Hn` is too low for virtiofs")
	}
	m, dir := &Manager{}, t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	const (
		works  = `exec python3 -c 'import socket; c, _ = socket.socket(fileno=3).accept(); c.send(c.recv(12) + bytes(8))'`
		broken = `echo '[ERROR virtiofsd] no sandbox' >&2; exit 1`
	)
	r := &Record{Spec: ccloudvm.Spec{VM: ccloudvm.VM{Mounts: []ccloudvm.Mount{{Tag: "src", Path: dir, Virtiofs: true}}}}}
	choose := func() { m.ChooseShares(t.Context(), r) }
	boot := func() { m.reviseShares(t.Context(), r, false) }
	resume := func() { m.reviseShares(t.Context(), r, true) }
	for _, step := range []struct {
		name, daemon string
		do           func()
		want         ccloudvm.Backend
	}{
		{"create", broken, choose, ccloudvm.Backend9P},
		{"edit after a repair", works, choose, ccloudvm.Backend9P},
		{"resume after a repair", works, resume, ccloudvm.Backend9P},
		{"boot after a repair", works, boot, ccloudvm.BackendVirtiofs},
		{"resume with a broken daemon", broken, resume, ccloudvm.Backend9P},
	} {
		script := "#!/bin/sh\n[ $1 != --help ] || exec echo --translate-uid --readonly\n" + step.daemon
		require.NoError(t, os.WriteFile(dir+"/virtiofsd", []byte(script), 0o755))
		step.do()
		if s := r.Shares[0]; s.Backend != step.want || !isVirtiofs(s) && !strings.HasSuffix(s.Why, "does not start: no sandbox") {
			t.Errorf("%s: %s (%s), want %s", step.name, s.Backend, s.Why, step.want)
		}
	}
}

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

func TestPlaceMounts(t *testing.T) {
	for mount, want := range map[ccloudvm.Mount]string{
		{Path: "/home/me"}:                    "/home/me/Home",
		{Path: "/home/me/src"}:                "/home/me/src",
		{Path: "/etc", GuestPath: "/mnt/etc"}: "/mnt/etc",
		{Path: "/src", GuestPath: "~/work"}:   "/home/me/work",
		{Path: "/src", GuestPath: "~"}:        "",
		{Path: "/etc"}:                        "",
		{Path: "/home"}:                       "",
		{Path: "/home/me/.ssh"}:               "",
		{Path: "/src", GuestPath: "/home/me"}: "",
	} {
		placed, err := placeMounts([]ccloudvm.Mount{mount}, "me")
		if want == "" && !errors.Is(err, ccloudvm.ErrInvalid) || want != "" && (err != nil || placed[0].InGuest() != want) {
			t.Errorf("%+v: %+v, %v; want it at %q", mount, placed, err, want)
		}
	}
}
