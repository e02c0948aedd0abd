package instance

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestGitIdentityReachesTheGuest(t *testing.T) {
	require.Command(t, "git")
	t.Setenv("GIT_CONFIG_GLOBAL", "")
	os.Unsetenv("GIT_CONFIG_GLOBAL")
	g := vmtest.NewFakeGuest(t, t.TempDir())
	client := g.Connect()
	require.NoError(t, os.Mkdir(filepath.Join(g.Root, "etc"), 0o755))
	caller := Caller{Home: t.TempDir(), Getenv: func(string) string { return "" }}
	onHost := func(file, key, value string) {
		require.NoError(t, exec.Command("git", "config", "--file", filepath.Join(caller.Home, file), key, value).Run())
	}
	expect := func(key, want string) {
		t.Helper()
		require.NoError(t, caller.gitIdentity(t.Context()).apply(t.Context(), client, time.Minute))
		if got, _ := g.Command("git config --includes --file /etc/gitconfig " + key).Output(); string(got) != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}

	expect("--list", "") // the checkout's configuration does not count
	g.Write("etc/gitconfig", "[user]\nemail = guest@example.com")
	const name = "Zoë O'Brien \"#1\"; $(false) `false` \\n %s {{.User}}\n[core]"
	onHost(".gitconfig", "include.path", "included")
	onHost("included", "user.name", name)
	onHost(".gitconfig", "user.email", "host@example.com")
	expect("user.name", name+"\n")
	expect("user.email", "guest@example.com\n")

	onHost("included", "user.name", "Renamed")
	expect("user.name", "Renamed\n")
	expect("--get-all include.path", "gitconfig.ccloudvm\n")
	g.Write("etc/gitconfig", "") // the guest's user opts out
	expect("user.name", "")
}
