package qemu

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// LacksWire reports whether QEMU is too old for a [Wire].
func (p Prober) LacksWire(ctx context.Context) bool { return versionBefore(p.banner(ctx), 7, 2) != "" }

// banner returns what QEMU says about its version, or "" if it cannot be run. Starting a machine
// reports that.
func (p Prober) banner(ctx context.Context) string {
	binary, err := p.binary()
	if err != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	banner, _ := exec.CommandContext(ctx, binary, "-version").Output()
	return string(banner)
}

// versionBefore returns the version in a banner if it is older than the given one, or else "".
func versionBefore(banner string, major, minor int) string {
	var hasMajor, hasMinor int
	if _, err := fmt.Sscanf(banner, "QEMU emulator version %d.%d", &hasMajor, &hasMinor); err != nil || hasMajor > major || hasMajor == major && hasMinor >= minor {
		return ""
	}
	return fmt.Sprintf("%d.%d", hasMajor, hasMinor)
}
