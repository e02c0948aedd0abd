package systemtest

import (
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOwnTestsDebian12(t *testing.T) {
	require.Release(t)
	ownTests(t, "bookworm")
}
func TestOwnTestsDebian13(t *testing.T) {
	require.Release(t)
	ownTests(t, "trixie")
}

// ownTests runs what `make test` runs, as far as it depends on the system: the tests that need
// root, a Docker Engine, QEMU or other programs, and the one of a whole cluster. They are compiled
// on this machine, because that would take an emulated guest an hour.
func ownTests(t *testing.T, suite string) {
	require.Guest(t)
	t.Parallel()
	directory := checkout(t)
	images, err := programs.Build(t.Context(), nil) // for the tests of the drivers
	require.NoError(t, err)
	handOver(t, filepath.Dir(images), directory)
	packages := systemPackages(t)
	for _, name := range append(packages, "singlevm") {
		compileTests(t, directory, name)
	}
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: suite, Packages: installedPackages(suite), MemoryMiB: 4500,
		Change: sharing(directory, suite),
	}), t: t}
	m.run("clone the sources", clone+" && cp -r /mnt/tests .")
	m.run("make deps", "cd ciao && make -o build deps")
	const runTests = " -test.shuffle=on -test.timeout=40m"
	m.part("a whole cluster", `cd ciao/singlevm && sudo env "PATH=$PATH" REQUIRE=all ~/tests/`+program("singlevm")+" -test.run='^TestMachineSetupVerifyCleanup$'"+runTests)
	for _, name := range packages {
		if name == "cluster/node/driver/vm" && m.Description.Accelerator.Kind != qemu.KVM {
			t.Logf("%s is left out: an emulator in an emulated guest takes hours for it", name)
			continue
		}
		m.part(strings.ReplaceAll(name, "/", "-"), "cd ciao/"+name+` && sudo env "PATH=$PATH" REQUIRE=root,docker,qemu,commands ~/ciao/bin/testmachine ~/tests/`+program(name)+runTests)
	}
}

// compileTests writes the tests of a package to the folder "tests" of a directory.
func compileTests(t *testing.T, directory, name string) {
	t.Helper()
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-ldflags=-s -w", "-o", filepath.Join(directory, "tests", program(name)), "./"+name)
	build.Dir = "../../.."
	if said, err := build.CombinedOutput(); err != nil {
		t.Fatalf("compile the tests of %s: %v\n%s", name, err, said)
	}
}

// part runs a line as a test of its own, so that it can be chosen by -run.
func (m *machine) part(name, line string) {
	m.t.Run(name, func(t *testing.T) { (&machine{Machine: m.Machine, t: t}).try(name, line) })
}

// systemPackages are the packages with tests that need more than Go. Those of ccloudvm boot guests,
// which is not done in a guest that is emulated itself.
func systemPackages(t *testing.T) []string {
	t.Helper()
	grep := exec.CommandContext(t.Context(), "git", "grep", "-lE", `require\.(Root|Docker|QEMU|Command|Disk)\(|networktest\.`, "--", "cluster/*_test.go", "internal/*_test.go")
	grep.Dir = "../../.."
	said, err := grep.Output()
	require.NoError(t, err)
	var names []string
	for file := range strings.FieldsSeq(string(said)) {
		names = append(names, path.Dir(file))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// program is the file with a package's tests.
func program(name string) string { return strings.ReplaceAll(name, "/", "-") + ".test" }
