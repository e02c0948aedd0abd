package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/arch"
)

// ChooseShares chooses the backend of each of a record's mounts, and records why. Only the guest
// knows whether its kernel has 9p, so mount may still fall back to a copy.
func (m *Manager) ChooseShares(ctx context.Context, r *state.Record) {
	r.Shares = chooseShares(ctx, r.Spec.VM, r.Shares, m.Caller.UID == 0)
}

// reviseShares chooses again between virtiofs and 9p before a start, because virtiofsd may have
// been installed, removed or broken. The 9p devices of a suspended machine must stay.
func (m *Manager) reviseShares(ctx context.Context, r *state.Record, suspended bool) {
	kept := slices.DeleteFunc(slices.Clone(r.Shares), func(s ccloudvm.Share) bool {
		return state.IsVirtiofs(s) || s.Virtiofs && s.Backend == ccloudvm.Backend9P && !suspended
	})
	if len(kept) < len(r.Shares) {
		r.Shares = chooseShares(ctx, r.Spec.VM, kept, m.Caller.UID == 0)
	}
}

func chooseShares(ctx context.Context, vm ccloudvm.VM, had []ccloudvm.Share, root bool) []ccloudvm.Share {
	var shares []ccloudvm.Share
	if len(vm.Mounts) == 0 {
		return nil
	}
	has9P := qemuHas9P(ctx, arch.Of(vm.Architecture()))
	served := 0
	for _, m := range vm.Mounts {
		s := ccloudvm.Share{Mount: m, Backend: ccloudvm.Backend9P, Why: "it needs no privileges"}
		if !has9P {
			s.Backend, s.Why = ccloudvm.BackendSync, "copied, because this QEMU was built without 9p"
		}
		if s.SecurityModel == "" {
			s.SecurityModel = "none"
		}
		if s.SecurityModel == "passthrough" && !root {
			s.SecurityModel = "none"
			s.Why += "; security model none, because passthrough needs root"
		}
		at := slices.IndexFunc(had, func(old ccloudvm.Share) bool { return old.Mount == s.Mount })
		switch {
		case at >= 0 && (m.Virtiofs || had[at].Backend == ccloudvm.BackendSync):
			s = had[at] // it may be in use, and a mount would hide the guest's changes to a copy
		case m.Virtiofs && served >= supervisor.MaxVirtiofs:
			s.Why += fmt.Sprintf("; only %d mounts can use virtiofs", supervisor.MaxVirtiofs)
		case m.Virtiofs:
			if err := supervisor.TryVirtiofs(ctx, m); err == nil {
				s.Backend, s.Why = ccloudvm.BackendVirtiofs, "as requested"
			} else {
				s.Why += "; " + err.Error()
			}
		}
		if state.IsVirtiofs(s) {
			served++
		}
		shares = append(shares, s)
	}
	return shares
}

func qemuHas9P(ctx context.Context, a arch.Arch) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, a.QEMU, "-device", "help").Output()
	return err == nil && strings.Contains(string(out), `"virtio-9p-pci"`)
}

// withCopies returns shares with those of the tags changed from 9p to copies.
func withCopies(shares []ccloudvm.Share, tags []string) []ccloudvm.Share {
	shares = slices.Clone(shares)
	for i, s := range shares {
		if s.Backend == ccloudvm.Backend9P && slices.Contains(tags, s.Tag) {
			shares[i].Backend, shares[i].Why = ccloudvm.BackendSync, "copied, because the guest's kernel has no 9p"
		}
	}
	return shares
}

// templateMounts converts shares for templates: those that the guest mounts, and those that are
// copied.
func templateMounts(shares []ccloudvm.Share) (mounted, synced []workload.Mount) {
	for _, s := range shares {
		if s.Backend != ccloudvm.BackendSync {
			mounted = append(mounted, guestos.GuestMount(s.Mount, s.Backend))
		} else {
			synced = append(synced, workload.Mount{Mount: s.Mount})
		}
	}
	return mounted, synced
}

// checkMounts refuses paths that are not readable directories.
func checkMounts(mounts []ccloudvm.Mount) error {
	for _, m := range mounts {
		info, err := os.Stat(m.Path)
		if err == nil && !info.IsDir() {
			err = &os.PathError{Op: "share", Path: m.Path, Err: syscall.ENOTDIR}
		}
		if err == nil {
			var directory *os.File
			if directory, err = os.Open(m.Path); err == nil { // as QEMU will
				directory.Close()
			}
		}
		if failed, ok := errors.AsType[*os.PathError](err); ok {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Cause: err, Text: fmt.Sprintf("cannot share %s with an instance: %v", m.Path, failed.Err)}
		}
	}
	return nil
}
