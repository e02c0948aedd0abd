package systemtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// The commit and the version of the last release.
const (
	lastRelease = "714a2033"
	lastVersion = "0.6.0"
)

// lastReleasePackage returns the path of its .deb, which is built once, into the user's cache.
func lastReleasePackage(t *testing.T) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	file := filepath.Join(cache, "ciao-tests", "ciao_"+lastRelease+"_"+runtime.GOARCH+".deb")
	if _, err := os.Stat(file); err != nil {
		buildPackage(t, lastRelease, lastVersion, file)
	}
	return file
}

// buildPackage writes the .deb of a commit to file, atomically.
func buildPackage(t *testing.T, commit, version, file string) {
	t.Helper()
	t.Logf("build the package of %s as version %s", commit, version)
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
	build := exec.CommandContext(t.Context(), "bash", "-ec", `set -o pipefail
		git archive "$1" | tar -x -C "$4"
		make -C "$4" -o packages-arm64 packages VERSION="$2" PACKAGE_VERSION="$2"
		mv "$4"/bin/ciao_*.deb "$3.$$" && mv "$3.$$" "$3"`, "bash", commit, version, file, t.TempDir())
	build.Dir = "../../.."
	if said, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the package of %s (a shallow clone lacks older commits): %v\n%s", commit, err, said)
	}
}
