package install

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/packages"
)

// TestPackageBringsWhatItsProgramsNeed covers `ciao init`, singlevm, ccloudvm and bat.
func TestPackageBringsWhatItsProgramsNeed(t *testing.T) {
	text, err := os.ReadFile("packaging/nfpm.yaml")
	if err != nil {
		t.Fatal(err)
	}
	makefile, err := os.ReadFile("../../release.mk")
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range arch.All() {
		qemu, uefi := a.QEMUPackage, a.UEFIPackage
		line := fmt.Sprintf("vms.%s = DEB_QEMU=%s DEB_UEFI=%s RPM_QEMU=%s RPM_UEFI=%s\n", a.Name, qemu.Apt, uefi.Apt, qemu.DNF, uefi.DNF)
		if !strings.Contains(string(makefile), line) {
			t.Errorf("release.mk lacks %s", line)
		}
	}
	text = []byte(strings.NewReplacer("${DEB_QEMU}", arch.Host().QEMUPackage.Apt, "${DEB_UEFI}", arch.Host().UEFIPackage.Apt).Replace(string(text)))
	var definition struct {
		Contents  []struct{ Dst string }
		Overrides struct {
			Deb struct{ Depends, Recommends []string }
		}
	}
	if err := yaml.Load(text, &definition); err != nil {
		t.Fatal(err)
	}
	for _, file := range definition.Contents {
		if path.Base(file.Dst) == "bat" {
			t.Errorf("%s belongs to other packages", file.Dst)
		}
	}
	brought := append(definition.Overrides.Deb.Depends, definition.Overrides.Deb.Recommends...)
	for _, need := range packages.For(packages.Node | packages.Cluster | packages.Machines) {
		if need.Name == "runc" || need.Name == "systemctl" {
			continue // Docker brings runc, and systemd is optional
		}
		if !slices.ContainsFunc(brought, func(one string) bool {
			return slices.ContainsFunc(need.Debian(), func(name string) bool { return slices.Contains(strings.Fields(one), name) })
		}) {
			t.Errorf("nothing in %v brings %s", brought, need.Name)
		}
	}
}
