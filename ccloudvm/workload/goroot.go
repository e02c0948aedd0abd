package workload

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// GoRoot returns the root of the Go toolchain that the host uses in the checkout. It returns "" if
// there is none, or if the toolchain cannot be mounted because it has symbolic links to other
// directories, as Debian's does. go(1) runs only for workloads that call GoRoot.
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
