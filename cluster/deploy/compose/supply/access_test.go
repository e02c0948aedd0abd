package supply

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/require"
)

// withScripts returns a docker on a machine whose only programs are these shell scripts.
func withScripts(t *testing.T, scripts map[string]string) *docker {
	path := t.TempDir()
	for name, script := range scripts {
		require.NoError(t, os.WriteFile(filepath.Join(path, name), []byte("#!/bin/sh\n"+script), 0o755))
	}
	t.Setenv("PATH", path)
	return &docker{machine: machine.Local()}
}

func TestRemedyForTheSocket(t *testing.T) {
	const join, acl = "sudo usermod -aG docker ann && ", "sudo setfacl -m u:ann:rw /a.sock"
	for name, c := range map[string]struct{ group, groups, program, want string }{
		"new user":     {"docker", "ann", "setfacl", join + acl},
		"old login":    {"docker", "ann docker", "setfacl", acl},
		"no setfacl":   {"docker", "ann", "newgrp", join + "newgrp docker"},
		"root's group": {"root", "ann docker", "setfacl", acl},
	} {
		t.Run(name, func(t *testing.T) {
			d := withScripts(t, map[string]string{
				"docker": "echo unix:///a.sock", "stat": "echo " + c.group, c.program: "",
				"id": `[ "$1" = -un ] && echo ann || echo ` + c.groups,
			})
			err := withRemedy(d.explainUnusable(t.Context(), os.ErrPermission), "`another command`")
			if parts := strings.Split(err.Error(), "`"); len(parts) != 3 || parts[1] != c.want {
				t.Errorf("got %q, want only the command %q", err, c.want)
			}
		})
	}
}

func TestChooseBuilder(t *testing.T) {
	const old = `[ "$DOCKER_BUILDKIT" != 1 ] || echo "--secret list"`
	for name, c := range map[string]struct {
		script, setting string
		want            builder
		turnedOn        bool
	}{
		"Docker 20.10":   {old, "", builder{}, true},
		"turned off":     {old, "0", builder{}, false},
		"buildx":         {`echo "--load  --secret list"`, "", builder{load: true}, false},
		"without buildx": {`[ "$DOCKER_BUILDKIT" != 1 ]`, "", builder{lacksBuildx: true}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if t.Setenv("DOCKER_BUILDKIT", c.setting); c.setting == "" {
				os.Unsetenv("DOCKER_BUILDKIT")
			}
			d := withScripts(t, map[string]string{"docker": c.script})
			if got := d.chooseBuilder(t.Context()); got != c.want || d.buildKit != c.turnedOn {
				t.Errorf("got %+v and %t, want %+v and %t", got, d.buildKit, c.want, c.turnedOn)
			}
		})
	}
}
