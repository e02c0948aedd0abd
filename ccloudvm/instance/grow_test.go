package instance

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/templates"
)

// TestGrowScript runs grow.sh with shell functions in place of the guest's programs.
func TestGrowScript(t *testing.T) {
	script, err := templates.Read("ccloudvm/grow.sh")
	require.NoError(t, err)
	const programs = `
findmnt() { case $* in *FSTYPE*) echo $fs ;; *nofsroot*) echo $device ;; *) echo "$device[/root]" ;; esac; }
lvs() { echo "  ${vg-}"; }; pvs() { echo "  /dev/vda3"; }; vgs() { echo "  256"; }
growpart() { echo growpart "$@" >&3; }; exec 3>&1
for p in pvresize lvextend resize2fs xfs_growfs btrfs; do eval "$p() { echo $p \"\$@\"; }"; done
`
	for _, c := range []struct {
		guest, want string
		fails       bool
	}{
		{"device=/dev/vda4 fs=btrfs", "growpart /dev/vda 4\nbtrfs filesystem resize max /", false},
		{"device=/dev/mapper/os-root fs=xfs vg=os", "growpart /dev/vda 3\npvresize /dev/vda3\nlvextend -l +100%FREE /dev/mapper/os-root\nxfs_growfs /", false},
		{"device=/dev/mapper/luks1 fs=ext4", "the root file system is on /dev/mapper/luks1", true},
		{"device=/dev/vda1 fs=ext4; growpart() { echo FAILED: usage; return 1; }", "FAILED: usage", true},
		{"device=/dev/vda1 fs=ext4; growpart() { echo NOCHANGE; return 1; }; cat() { case $1 in */vda/*) echo 9999999 ;; *) echo 2048 ;; esac; }",
			"another partition follows /dev/vda1", true},
	} {
		out, err := exec.Command("sh", "-c", programs+c.guest+"\n"+script).CombinedOutput()
		if (err != nil) != c.fails || !strings.HasPrefix(string(out), c.want) {
			t.Errorf("%s: %v:\n%s", c.guest, err, out)
		}
	}
}
