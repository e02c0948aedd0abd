package singlevm

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/node/driver/vm"
)

// accelerator says in one sentence how this machine runs virtual machines and why, or why it
// cannot.
func (s *Setup) accelerator(ctx context.Context) string {
	if s.root(ctx) != nil {
		return "Only root can test how virtual machines run here."
	}
	remembered := ""
	if first := (Node{s.layout, 1}).Directory(); exists(first) {
		remembered = first
	}
	driver, err := vm.New(vm.Config{Instances: s.layout.nodes(), Mark: ClusterName, Taps: install.NoTaps{}, Cache: remembered})
	if errors.Is(err, cluster.ErrNotFound) {
		return "There are none: " + err.Error()
	}
	if err != nil {
		return "It is not known how they run: " + err.Error()
	}
	reason, err := driver.Accelerator(ctx)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "KVM is tested when the first one starts; run `" + s.layout.command("doctor") + "` to test it now."
	case err != nil:
		return "They cannot run: " + err.Error()
	}
	return reason
}

// known is accelerator for commands that should not wait for a trial. It uses the result of a
// launcher's trial.
func (s *Setup) known(ctx context.Context) string {
	ctx, cancel := context.WithDeadline(ctx, time.Now())
	defer cancel()
	return s.accelerator(ctx)
}

// emulation returns the value of [bat.EmulatedLabel], or "" if this machine is not emulated.
func emulation() string {
	if !vm.Emulated() {
		return ""
	}
	if _, err := os.Stat("/dev/kvm"); err != nil {
		return bat.EmulatedWithoutKVM
	}
	return bat.EmulatedWithKVM
}
