package instance

import (
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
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
	m, dir := &Manager{}, t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	const (
		works  = `exec python3 -c 'import socket; c, _ = socket.socket(fileno=3).accept(); c.send(c.recv(12) + bytes(8))'`
		broken = `echo '[ERROR virtiofsd] no sandbox' >&2; exit 1`
	)
	r := &state.Record{Spec: ccloudvm.Spec{VM: ccloudvm.VM{Mounts: []ccloudvm.Mount{{Tag: "src", Path: dir, Virtiofs: true}}}}}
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
		if step.do(); strings.Contains(r.Shares[0].Why, "ulimit") {
			t.Skip("`ulimit -Hn` is too low for virtiofs")
		}
		if s := r.Shares[0]; s.Backend != step.want || !state.IsVirtiofs(s) && !strings.HasSuffix(s.Why, "does not start: no sandbox") {
			t.Errorf("%s: %s (%s), want %s", step.name, s.Backend, s.Why, step.want)
		}
	}
}
