package seed

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// A file that cannot be written is tried again in each boot. That must not reset the others.
func TestSetupKeepsEditsAfterAFailure(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the script runs in Linux guests")
	}
	root := t.TempDir()
	edited, blocked := filepath.Join(root, "edited"), filepath.Join(root, "blocked")
	setup := Setup{Files: []File{{edited, []byte("one"), 0o644}, {blocked, []byte("two"), 0o644}}}
	boot := func(instance, want string) {
		t.Helper()
		s, err := Seed{InstanceID: instance}.With(setup)
		require.NoError(t, err)
		script := strings.NewReplacer("/var/lib", root, "/dev/console", "/dev/null").Replace(string(s.VendorData))
		said, _ := exec.Command("sh", "-c", "sync() { :; }\n"+script).CombinedOutput()
		first, _ := os.ReadFile(edited)
		second, _ := os.ReadFile(blocked)
		if got := string(first) + "," + string(second); got != want {
			t.Fatalf("the files hold %q, want %q: %s", got, want, said)
		}
	}
	require.NoError(t, os.Mkdir(blocked, 0o755))
	boot("a", "one,")
	require.NoError(t, os.WriteFile(edited, []byte("mine"), 0o644))
	boot("a", "mine,")
	require.NoError(t, os.Remove(blocked))
	require.NoError(t, os.WriteFile(blocked, []byte("old"), 0o644))
	boot("a", "mine,two")
	require.NoError(t, os.Remove(blocked))
	boot("a", "mine,two")
	boot("b", "one,two")
}

func TestSetupKeepsUserData(t *testing.T) {
	const hook = "[sh, /run/seed/vendor-data]"
	for userData, wantForTiny := range map[string]string{
		"":                              hook,
		"#cloud-config\n{mode: 0644}":   "{mode: 0644, bootcmd: [" + hook + "]}",
		"#cloud-config\nbootcmd: echo":  hook + "\n- echo\n",
		"#!/bin/sh\n":                   `"IyEvYmluL3NoCg=="]]`,
		"Content-Type: multipart/mixed": hook,
	} {
		setup := Setup{Environment: []string{"A=1"}}
		usual, err := Seed{UserData: []byte(userData)}.With(setup)
		if err != nil || string(usual.UserData) != userData || !strings.HasPrefix(string(usual.VendorData), "#cloud-boothook\n#!/bin/sh\n") {
			t.Errorf("%q became %q, with vendor data %.30q: %v", userData, usual.UserData, usual.VendorData, err)
		}
		setup.Tiny = true
		if tiny, err := (Seed{UserData: []byte(userData)}).With(setup); err != nil || !strings.Contains(string(tiny.UserData), wantForTiny) {
			t.Errorf("for tiny %q became %q: %v", userData, tiny.UserData, err)
		}
	}
}
