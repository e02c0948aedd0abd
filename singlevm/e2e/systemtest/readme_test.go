package systemtest

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// TestSystemREADMEDebian13 pastes the README's commands as an ordinary user, and deploys a project
// with `build:` before the last of them. The guest has only the release's archive: no Docker, Go,
// make or checkout.
func TestSystemREADMEDebian13(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	t.Parallel()
	page, err := os.ReadFile("../../../README.md")
	require.NoError(t, err)
	first, _, err := machinetest.PageCommands(string(page), t.Name())
	require.NoError(t, err)
	quickStart, _, err := machinetest.PageCommands(string(page), "")
	require.NoError(t, err)
	end := strings.Index(quickStart, "ciao compose down")
	if end < 0 {
		t.Fatal("the README no longer removes its application")
	}

	files := sharedDirectory(t)
	onHost(t, `git clone -q --depth=1 "file://$PWD" "$2"
		PATH=$PWD/bin/mdbook/bin:$PATH make -C "$2" release ARCHES="$3" CLIENTS=
		cp "$2/bin/release/ciao-linux-$3.tar.gz" "$1/ciao.tar.gz"
		cp -r singlevm/e2e/systemtest/testdata/readme singlevm/e2e/machinetest/testdata/prints.sh "$1"
		chmod -R a+rX "$1"`, files, t.TempDir(), runtime.GOARCH)
	tiny(t, files)
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: "trixie", Packages: []string{"apparmor"}, MemoryMiB: 3500,
		Change: sharing(files, "trixie"),
	}), t: t}
	m.run("the user is not root, and has no Docker or Go", `[ "$(id -u)" != 0 ] && ! type docker 2>/dev/null && ! type go 2>/dev/null`)
	m.run("mount the host's files", mountShare+" && cp -r /mnt/readme . && "+provide)
	const prelude = ". readme/prelude.sh\n"
	m.run("the first commands", guest.Quote("bash", "-c", prelude+first))
	m.run("the quick start", guest.Quote("bash", "-c", prelude+"cd ciao\n"+quickStart[:end]+"own_project\n"+quickStart[end:]))
	m.run("root owns nothing in the user's home", `! sudo find ~ -uid 0 | grep .`)
}
