package instance

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/child"
)

// diskLimit bounds work on a disk that may copy all of it.
const diskLimit = time.Hour

// diskNode is what QEMU calls an instance's own disk.
const diskNode = "disk0"

// qemuImg works on the disk of an instance whose lock is held.
func qemuImg(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, diskLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "qemu-img", args...)
	defer child.Tie(cmd)()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	switch {
	case err == nil:
		return out, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case stderr.Len() > 0:
		return nil, errors.New(strings.TrimPrefix(strings.TrimSpace(stderr.String()), "qemu-img: "))
	}
	return nil, fmt.Errorf("qemu-img %s: %w", args[0], err)
}

// overlay makes an empty disk on top of another one, without a look at that: it may be in use.
func overlay(ctx context.Context, below, path string, gib int) error {
	_, err := qemuImg(ctx, "create", "-q", "-u", "-f", "qcow2", "-F", "qcow2", "-b", below, "-o", "lazy_refcounts=on", "--", path, fmt.Sprintf("%dG", gib))
	return err
}
