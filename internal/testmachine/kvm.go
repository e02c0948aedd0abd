package main

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// trials caches the result of the KVM trial for all test machines until the next boot.
const trials = "/run/ciao-testmachine"

// hideUselessKVM covers a /dev/kvm that does not work, in the caller's mount namespace. Finding
// that out can take ten seconds of CPU time, which every launcher of every test would spend again.
func hideUselessKVM() error {
	if unix.Access("/dev/kvm", unix.F_OK) != nil {
		return nil
	}
	chosen, err := qemu.Prober{CacheDir: trials}.Choose(context.Background(), "auto")
	if err != nil || chosen.Kind == qemu.KVM || chosen.Provisional {
		return nil // QEMU is missing, or KVM may work
	}
	if err := unix.Mount("/dev/null", "/dev/kvm", "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("cover /dev/kvm: %w", err)
	}
	return nil
}
