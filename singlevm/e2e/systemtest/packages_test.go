package systemtest

import (
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/require"
)

// everything is what `make deps` installs.
const everything = packages.Cluster | packages.Machines | packages.Tests

// installedPackages are in a guest's image, because installing them in an emulated guest takes a
// quarter of an hour. [TestSystemPackages] proves that `singlevm install` finds them by itself.
func installedPackages(suite string) []string {
	names := []string{"apparmor", "git", "make", "ufw"} // of a standard installation
	if suite != "bookworm" {
		names = append(names, "docker-cli")
	}
	for _, need := range packages.For(everything) {
		if need.Name == "docker-buildx" && suite == "bookworm" {
			continue // its client has BuildKit built in
		}
		all := need.Debian()
		names = append(names, all[len(all)-1])
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "sudo" }) // of every image
	slices.Sort(names)
	return slices.Compact(names)
}

// installVariable tells [TestInstallHere] that it is in a new system.
const installVariable = "CIAO_SYSTEMTEST_INSTALL"

// TestSystemPackages installs what ciao takes in a new system of each Debian. A busybox that needs
// libraries is there already, as Debian's installer leaves it.
func TestSystemPackages(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	require.Root(t)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, suite := range []string{"bookworm", "trixie", "sid"} {
		t.Run(suite, func(t *testing.T) {
			said, err := exec.CommandContext(t.Context(), "mmdebstrap", "--quiet", "--variant=apt", "--include=busybox", "--format=null",
				"--customize-hook=cp "+self+" \"$1/root/test\"",
				"--customize-hook=chroot \"$1\" env "+installVariable+"=1 /root/test -test.v -test.run '^TestInstallHere$'", suite, "-").CombinedOutput()
			t.Logf("%s", said)
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestInstallHere runs in the systems that [TestSystemPackages] makes.
func TestInstallHere(t *testing.T) {
	if os.Getenv(installVariable) == "" {
		require.NotApplicable(t, "this runs in the systems that another test makes")
	}
	if err := (packages.Installer{Out: t.Output()}).Install(t.Context(), packages.For(everything)); err != nil {
		t.Fatal(err)
	}
	for _, need := range packages.For(everything) {
		if err := need.Check(t.Context(), "singlevm install"); err != nil {
			t.Error(err)
		}
	}
}
