package workload

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// GoRoot returns the root of the Go toolchain that the host uses in the checkout. It returns ""
// if there is none, or if it would not work in a mount because its parts are links to other
// directories, as in Debian's packages. Only workloads that ask for it run go(1).
func (w Workspace) GoRoot() string {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute) // go may download a newer toolchain
	defer cancel()
	cmd := exec.CommandContext(ctx, "go", "env", "GOROOT")
	cmd.Dir = w.Checkout
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	root := strings.TrimSuffix(string(out), "\n")
	for _, part := range []string{"bin/go", "pkg/tool", "src"} {
		if info, err := os.Lstat(filepath.Join(root, part)); err != nil || info.Mode()&os.ModeSymlink != 0 {
			return ""
		}
	}
	return root
}
