package singlevm

import (
	"os/exec"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestNextStepsCanBePasted(t *testing.T) {
	t.Setenv("SUDO_UID", "1000")
	const programs = `sudo() { echo "sudo $*"; }; ciao() { echo "ciao $1"; }; singlevm() { echo "echo $1 in $3"; }` + "\n"
	got, err := exec.Command("sh", "-ec", programs+Layout{"/my cluster"}.nextSteps()).CombinedOutput()
	const want = `sudo singlevm verify --directory /my cluster
env in /my cluster
ciao create
ciao list
sudo singlevm cleanup --directory /my cluster
`
	if diff := cmp.Diff(want, string(got)); err != nil || diff != "" {
		t.Errorf("%v; commands (-want +got):\n%s", err, diff)
	}
}
