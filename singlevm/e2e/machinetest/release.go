package machinetest

import (
	"os/exec"
	"testing"
)

// BuildRelease builds ciao and singlevm of a commit in bin/COMMIT, unless they are there. Their
// version is the commit.
func BuildRelease(t testing.TB, commit string) {
	build := exec.CommandContext(t.Context(), "sh", "-ec", `cd "$(dirname "$(go env GOMOD)")"
		exec 9<bin && flock 9
		[ ! -d bin/$1 ] || exit 0
		git archive $1 | tar -x -C "$2"
		go build -C "$2" -trimpath -ldflags "-s -w -X main.version=$1" -o "$PWD/bin/$1.new/" ./cluster/cmd/ciao ./singlevm/cmd/singlevm
		mv bin/$1.new bin/$1`, "sh", commit, t.TempDir())
	if said, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build commit %s, which a shallow clone lacks: %v\n%s", commit, err, said)
	}
}
