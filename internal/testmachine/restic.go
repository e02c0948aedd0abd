package main

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// chooseRestic lays the restic that CIAO_TEST_RESTIC names over /usr. Its sandbox ignores PATH, and
// sees no mounts below /usr.
func chooseRestic() error {
	version := os.Getenv("CIAO_TEST_RESTIC")
	if version == "" {
		return nil
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	layer := filepath.Join(filepath.Dir(self), "newest", "restic-"+version, "usr")
	chosen, err := os.Stat(layer + "/local/bin/restic")
	if err != nil {
		return fmt.Errorf("%w: run `singlevm/e2e/systemtest/newest bin/newest restic-%s`", err, version)
	}
	if present, err := os.Stat("/usr/local/bin/restic"); err == nil && present.Size() == chosen.Size() && present.ModTime().Equal(chosen.ModTime()) {
		return nil // an outer test machine has done it, and the kernel stacks only two overlays
	}
	if err := unix.Mount("overlay", "/usr", "overlay", unix.MS_RDONLY, "lowerdir="+layer+":/usr"); err != nil {
		return fmt.Errorf("lay %s over /usr: %w", layer, err)
	}
	return nil
}
