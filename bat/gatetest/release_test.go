package gatetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestMachinePackages runs the job that follows the gate, and uses its files as a downloader would.
func TestMachinePackages(t *testing.T) {
	require.Slow(t)
	require.Machine(t)
	require.Command(t, "dpkg-deb")
	release, err := filepath.Abs(checkout + "/bin/release")
	require.NoError(t, err)
	job := strings.Join(github(t, "release.yml")["packages"].Script, "\n")
	build := func(settings string) string {
		inCheckout(t, settings+job)
		sums, err := os.ReadFile(release + "/SHA256SUMS")
		require.NoError(t, err)
		return string(sums)
	}
	first := build("umask 002; export TZ=Asia/Tokyo; ")
	if diff := cmp.Diff(first, build("")); diff != "" {
		t.Errorf("two builds differ:\n%s", diff)
	}

	use := exec.CommandContext(t.Context(), "bash", "-exc", `release=$1 arch=$2 version=$("$1/../../internal/version/print")
		(cd "$release" && sha256sum --quiet --check SHA256SUMS)
		[ "$(dpkg-deb --field "$release/ciao-linux-$arch.deb" Version)" = "${version/-/\~}" ]
		dpkg-deb --extract "$release/ciao-linux-$arch.deb" .
		for name in "ciao-linux-$arch" "ccloudvm-linux-$arch" ciao-manual; do tar -xf "$release/$name.tar.gz"; done
		for program in {usr,ciao}/bin/{ciao,singlevm,ccloudvm,ciao-bat} ccloudvm/bin/ccloudvm; do
			name=${program##*/} share=${program%%/*}/share
			[ "$("$program" --version)" = "$name version $version" ]
			zgrep -q '^.SH NAME' "$share/man/man1/$name.1.gz"
			[ "$name" = ciao-bat ] || [ -s "$share/bash-completion/completions/$name" ]
			grep -q go.etcd.io "$share"/doc/*/NOTICES
		done
		[ "$(ls ccloudvm/bin)" = ccloudvm ]
		[ -s ciao-manual/index.html ]
		[ -s "$release/../release-notes.md" ]
		tar -tf "$release/ciao-client-windows-amd64.tar.gz" ciao-client/bin/ciao.exe
		tar -tf "$release/ciao-client-darwin-arm64.tar.gz" ciao-client/bin/ciao
		tar -xf "$release/ciao-client-linux-$arch.tar.gz" -C ciao --strip-components=1
		ciao/bin/singlevm doctor 2>&1 | grep 'ciao is only the client'`, "bash", release, runtime.GOARCH)
	use.Dir = t.TempDir()
	if said, err := use.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, said)
	}
}
