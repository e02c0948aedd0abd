package state

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestRootKeepsOutOfTheCallersHome(t *testing.T) {
	require.Root(t)
	const user = 64991
	home := t.TempDir()
	require.NoError(t, os.Chown(home, user, user))
	tools := t.TempDir()
	require.NoError(t, os.WriteFile(tools+"/getent", []byte("#!/bin/sh\necho dev:x:64991:64991::$LISTED_HOME:/bin/sh\n"), 0o755))
	t.Setenv("PATH", tools)
	t.Setenv("SUDO_UID", "64991")
	t.Setenv("SUDO_GID", "64991")
	check := func(when string, wantState bool) {
		t.Helper()
		l := DefaultLayout(func(string) string { return "" }, home)
		if strings.HasPrefix(l.State, home) != wantState || strings.HasPrefix(l.Cache, home) {
			t.Errorf("%s: root uses %+v", when, l)
		}
	}
	t.Setenv("LISTED_HOME", "/home/dev")
	check("in a scratch directory that a script has named", true)

	t.Setenv("LISTED_HOME", home)
	check("in a new home", false)

	vm := filepath.Join(home, ".local/share/ccloudvm/instances/vm")
	require.NoError(t, os.MkdirAll(vm, 0o700))
	check("with an instance that root has created there", true)

	require.NoError(t, os.Chown(vm, user, user))
	check("with the user's instance", false)
}
