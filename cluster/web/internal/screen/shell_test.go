package screen

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestShellDefaultsLANG(t *testing.T) {
	t.Parallel()
	const script = `echo "$TERM $LANG"`
	for own, want := range map[string]string{"OTHER=1": "C.UTF-8", "LANG=": "C.UTF-8", "LANG=POSIX": "POSIX"} {
		for _, typed := range [][]string{nil, {"sh"}, {"/bin/sh", "-c", script}} {
			line := Shell(typed)
			cmd := exec.CommandContext(t.Context(), line[0], line[1:]...)
			cmd.Env, cmd.Stdin = []string{own, "PATH=" + os.Getenv("PATH")}, strings.NewReader(script)
			if got, err := cmd.Output(); err != nil || string(got) != "xterm-256color "+want+"\n" {
				t.Errorf("%q with %s prints %q, %v", typed, own, got, err)
			}
		}
	}
	if psql := []string{"psql", "-U", "postgres"}; !slices.Equal(Shell(psql), psql) {
		t.Errorf("psql becomes %q", Shell(psql))
	}
}
