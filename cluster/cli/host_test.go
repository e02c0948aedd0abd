//go:build linux && !clientonly

package cli_test

import (
	"strings"
	"testing"
)

func TestCommandsOfThisMachineRefuseAnotherCluster(t *testing.T) {
	parallel(t)
	root := t.TempDir()
	for _, args := range [][]string{
		{"--context", "staging", "stop", "controller", "--root", root},
		{"start", "controller", "--controller", "staging", "--root", root},
		{"leave", "--context", "staging", "--root", root},
		{"store", "restore", "staging.backup", "--context", "staging", "--config", root},
	} {
		refuses(t, 2, args, "only the machine that it runs on")
	}
}

func TestServiceWithTheNameOfADaemon(t *testing.T) {
	parallel(t)
	nobody(t)
	enterProject(t, "shop", habitsProject)
	missing := " --config " + inDirectory(t, "cluster.yaml")
	const advice = "`ciao compose run web"
	refuses(t, 3, strings.Fields("run web"+missing), "there is no cluster file", advice)
	refuses(t, 2, strings.Fields("run -it web"), advice)
	refuses(t, 2, strings.Fields("run web ./migrate"), advice)
	for line, code := range map[string]int{"run scheduler" + missing: 3, "run scheduler extra": 2} {
		if s := ciao(t, strings.Fields(line)...); s.code != code || strings.Contains(s.err, "compose") {
			t.Errorf("%s: %+v", line, s)
		}
	}
}

func TestLeaveWithDataRefusesForce(t *testing.T) {
	parallel(t)
	refuses(t, 2, []string{"leave", "--with-data", "--force", "--root", t.TempDir()}, "use one of them")
}
