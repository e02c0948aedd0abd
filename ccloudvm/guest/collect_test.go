package guest_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestCollectWritesOnlyBelowItsTarget(t *testing.T) {
	const links = "mkdir guest/r; echo new >guest/r/a; "
	for _, c := range []struct{ name, setUp, source, refusal, want string }{
		{"file", "echo new >guest/-r", "-r", "", "host/out:new"},
		{"file into a directory", "echo new >guest/r; mkdir host/out", "r", "", "host/out/r:new"},
		{"link to a file", "echo new >guest/a; ln -s a guest/r", "r", "", "host/out:new"},
		{"links in the guest", links + "ln -s ../../host/precious guest/r/l; ln guest/r/a guest/r/hard; mkfifo guest/r/p", "r", "", "host/out/a:new host/out/hard:new"},
		{"repositories", links + "mkdir -p guest/r/.git/hooks guest/r/d; echo new | tee guest/r/.git/config guest/r/d/.git", "r", "", "host/out/a:new"},
		{"other files stay", links + "mkdir host/out; echo mine >host/out/b", "r", "", "host/out/a:new host/out/b:mine"},
		{"link in the place of a file", links + "mkdir host/out; ln -s ../precious/a host/out/a", "r", "", "host/out/a:new"},
		{"link in the place of the target", links + "ln -s precious host/out", "r", "is a link", ""},
		{"link below the target", links + "mkdir guest/r/d host/out; mv guest/r/a guest/r/d; ln -s ../precious host/out/d", "r", "is a link", ""},
		{"nothing", "", "r", "the guest has no r", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			shell := func(script string) string {
				cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
				cmd.Dir = dir
				out, err := cmd.Output()
				require.NoError(t, err)
				return strings.Join(strings.Fields(string(out)), " ")
			}
			shell("mkdir -p guest host/precious; echo old >host/precious/a; " + c.setUp)
			root, err := os.OpenRoot(dir + "/host")
			require.NoError(t, err)
			defer root.Close()
			skipped, err := dialHere(t, dir).Collect(t.Context(), dir+"/guest", c.source, root, "out")
			if want := strings.Fields(shell(`[ ! -d guest/r ] || find guest/r \( -type l,p -o -name .git \) -printf '%P\n'`)); skipped.Count != len(want) || len(want) > 0 && !slices.Contains(want, skipped.First) {
				t.Errorf("skipped %+v, want %q", skipped, want)
			}
			if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("got %v, want %q", err, c.refusal)
			}
			if got, want := shell("grep -r . host | LC_ALL=C sort"), strings.TrimSpace(c.want+" host/precious/a:old"); got != want {
				t.Errorf("the host has %q, want %q", got, want)
			}
		})
	}
}
