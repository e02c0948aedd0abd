//go:build linux && !clientonly

package cli_test

import "testing"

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

func TestLeaveWithDataRefusesForce(t *testing.T) {
	parallel(t)
	refuses(t, 2, []string{"leave", "--with-data", "--force", "--root", t.TempDir()}, "use one of them")
}
