package create

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestComplaints reads the console of a guest that was to have a package which nobody has.
func TestComplaints(t *testing.T) {
	const console = "[   76.365460] cloud-init[338]: Cloud-init v. 22.4.2 running 'init-local' at Thu, 24 Dec 2026 20:44:06 +0000. Up 75.93 seconds.\r\n" +
		"[   88.736985] cloud-init[338]: 2026-12-24 20:44:18,911 - schema.py[WARNING]: Invalid cloud-config provided\r\n" +
		"\x1b[0;32m  OK  \x1b[0m] Started ssh.service\r\n" +
		"[  106.548066] firmware_class: See https://wiki.debian.org/Firmware for information\r\n" +
		"[  210.100000] cloud-init[404]: Reading package lists...\r\n" +
		"[  211.100000] cloud-init[404]: E: Unable to locate package corp\r\n" +
		"[  212.100000] cloud-init[404]: 2026-12-24 20:46:18,911 - util.py[WARNING]: Failed to install packages: ['corp']\r\n"
	path := filepath.Join(t.TempDir(), "console.log")
	shown := func(text string) string {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var all []string
		for _, line := range complaints(consoleEnd(path)) {
			all = append(all, line.text)
		}
		return strings.Join(all, "\n")
	}
	want := "E: Unable to locate package corp\n2026-12-24 20:46:18,911 - util.py[WARNING]: Failed to install packages: ['corp']"
	if diff := cmp.Diff(want, shown(console)); diff != "" {
		t.Errorf("complaints (-want +got):\n%s", diff)
	}
	bootcmd := "[ 1.0] cloud-init[3]: Cloud-init v. 22.4.2 running 'init' at noon\n[ 2.0] cloud-init[3]: ci-info: | eth0 |\n" +
		"[ 3.0] cloud-init[3]: ls: /nope\n[ 4.0] cloud-init[3]: x[WARNING]: Failed to run bootcmd module bootcmd\n"
	if diff := cmp.Diff("ls: /nope\nx[WARNING]: Failed to run bootcmd module bootcmd", shown(bootcmd)); diff != "" {
		t.Errorf("of a bootcmd (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff("No bootable device.", shown("\x1b[2JNo bootable device.\r\n")); diff != "" {
		t.Errorf("of a guest that has no system (-want +got):\n%s", diff)
	}
}
