//go:build unix

package templates

import (
	"fmt"
	"os"
	"syscall"
)

// trusted refuses what somebody else can change: programs run what is written in templates, some of
// them as root.
func trusted(path string, info os.FileInfo) error {
	if owner := info.Sys().(*syscall.Stat_t).Uid; owner != 0 && int(owner) != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d: make it yours with `chown`", path, owner)
	}
	if info.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("others may write to %s: run `chmod go-w %[1]s`", path)
	}
	return nil
}
