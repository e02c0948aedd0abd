package guestos

import (
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestScriptOutputIsBounded(t *testing.T) {
	g := vmtest.NewFakeGuest(t, t.TempDir())
	client := g.Connect()
	for program, want := range map[string]string{
		"head -c 17M /dev/zero":                       "too much output",
		`seq 99999 >&2; printf '\033end' >&2; exit 1`: "99999\nend",
	} {
		g.Write("bin/sudo", "#!/bin/sh\n"+program)
		out, err := AsRoot(t.Context(), client, "commands.sh", nil)
		if out != "" || err == nil || len(err.Error()) > 5000 || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %d bytes, %.200v", program, len(out), err)
		}
	}
}

// An fstab that is rewritten in place is lost if the guest's disk is full.
func TestFstabIsReplacedAtomically(t *testing.T) {
	g := vmtest.NewFakeGuest(t, t.TempDir())
	client := g.Connect()
	g.Runs("mkdir /etc/ /proc/")
	g.Write("bin/umount", "#!/bin/sh\n")
	g.Write("proc/mounts", "src /mnt 9p rw\n")
	const root = "/dev/vda / ext4 rw 0 1\n"
	g.Write("etc/fstab", root+"src /mnt 9p trans=virtio,version=9p2000.L,msize=512000,cache=none,nofail 0 0\n")
	for _, step := range []struct {
		script, want string
		args         []string
	}{
		{"mount.sh", root + "src /mnt 9p " + NinePOptions + " 0 0\n", []string{"src", g.Root, "/mnt", NinePOptions}},
		{"mount.sh", root + "src /mnt virtiofs defaults,nofail,ro 0 0\n", []string{"src", g.Root, "/mnt", VirtiofsOptions + ",ro"}},
		{"mount.sh", root + "src /mnt virtiofs defaults,nofail 0 0\n", []string{"src", g.Root, "/mnt", VirtiofsOptions}},
		{"unmount.sh", root, []string{"/mnt"}},
	} {
		g.Runs("ln -f /etc/fstab before")
		_, err := AsRoot(t.Context(), client, step.script, nil, step.args...)
		require.NoError(t, err)
		if text, err := os.ReadFile(g.Root + "/etc/fstab"); err != nil || string(text) != step.want {
			t.Errorf("after %s: %q, %v", step.script, text, err)
		}
		g.Runs("! [ before -ef /etc/fstab ]")
	}
}
