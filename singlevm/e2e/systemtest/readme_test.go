package systemtest

import (
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// TestSystemREADMEDebian13 pastes the README's commands as an ordinary user, and deploys a project
// with `build:` before the last of them. Unlike other guests, this one starts without Docker.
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

	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: "trixie", Packages: []string{"apparmor", "make"}, MemoryMiB: 3500,
		Change: sharing(checkout(t), "trixie"),
	}), t: t}
	m.run("the user is not root, and has no Docker", `[ "$(id -u)" != 0 ] && ! hash docker 2>/dev/null`)
	m.run("clone the sources", clone)
	const prelude = ". ciao/singlevm/e2e/systemtest/testdata/readme/prelude.sh\n"
	m.run("the first commands", guest.Quote("bash", "-c", prelude+first))
	m.run("the quick start", guest.Quote("bash", "-c", prelude+"cd ciao\n"+quickStart[:end]+"own_project\n"+quickStart[end:]))
	m.run("root owns nothing in the user's home", `! sudo find ~ -uid 0 | grep .`)
	m.run("make clean", "cd ciao && make clean && [ ! -e bin ]")
}
