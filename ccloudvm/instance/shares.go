package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/arch"
)

// ninePOptions are the options of a 9p mount (ADR 27). cache=mmap allows shared mappings, which
// SQLite needs. Since Linux 6.4 it also caches reads and writes, unless directio is set; older
// kernels ignore that option. A large msize makes up for the missing cache. With nofail, a guest
// boots without its share.
const ninePOptions = "trans=virtio,version=9p2000.L,msize=512000,cache=mmap,directio,nofail"

// ChooseShares chooses the backend of each of a record's mounts, and records why. Only the guest
// knows whether its kernel has 9p, so mount may still fall back to a copy.
func (m *Manager) ChooseShares(ctx context.Context, r *Record) {
	r.Shares = chooseShares(ctx, r.Spec.VM, r.Shares, m.Caller.UID == 0)
}

// reviseShares chooses again between virtiofs and 9p before a start, because virtiofsd may have
// been installed, removed or broken. The 9p devices of a suspended machine must stay.
func (m *Manager) reviseShares(ctx context.Context, r *Record, suspended bool) {
	kept := slices.DeleteFunc(slices.Clone(r.Shares), func(s ccloudvm.Share) bool {
		return isVirtiofs(s) || s.Virtiofs && s.Backend == ccloudvm.Backend9P && !suspended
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
		case m.Virtiofs && served >= maxVirtiofs:
			s.Why += fmt.Sprintf("; only %d mounts can use virtiofs", maxVirtiofs)
		case m.Virtiofs:
			if err := tryVirtiofs(ctx, m); err == nil {
				s.Backend, s.Why = ccloudvm.BackendVirtiofs, "as requested"
			} else {
				s.Why += "; " + err.Error()
			}
		}
		if isVirtiofs(s) {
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
			mounted = append(mounted, guestMount(s.Mount, s.Backend))
		} else {
			synced = append(synced, workload.Mount{Mount: s.Mount})
		}
	}
	return mounted, synced
}

// guestMount adds the file system type and the mount options.
func guestMount(m ccloudvm.Mount, backend ccloudvm.Backend) workload.Mount {
	options := ninePOptions
	if backend == ccloudvm.BackendVirtiofs {
		options = virtiofsOptions
	}
	if m.ReadOnly {
		options += ",ro"
	}
	return workload.Mount{Mount: m, Type: string(backend), Options: options}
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

// systemDirectories are those that a guest needs to boot and to accept logins.
var systemDirectories = []string{"/bin", "/boot", "/dev", "/etc", "/etc/ssh", "/home", "/lib", "/proc", "/run", "/sbin", "/sys", "/usr", "/usr/bin", "/usr/lib", "/var", "/var/lib"}

// placeMounts keeps mounts from hiding what the guest needs. The home directory has the same path
// on both sides, and the guest's holds authorized_keys, so the host's is mounted at ~/Home.
func placeMounts(mounts []ccloudvm.Mount, user string) ([]ccloudvm.Mount, error) {
	home := "/home/" + user
	mounts = slices.Clone(mounts)
	for i, m := range mounts {
		m.GuestPath = inHome(m.GuestPath, user)
		mounts[i] = m
		switch place := m.InGuest(); {
		case place == home && m.GuestPath == "":
			mounts[i].GuestPath = home + "/Home"
		case place == home || place == home+"/.ssh" || slices.Contains(systemDirectories, place):
			return nil, &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf(
				"a mount at %s would hide files that the guest needs; choose another guest path, as in %s:/mnt/%s (guest_path in a workload)",
				place, m.Path, strings.TrimPrefix(filepath.Base(m.Path), "."))}
		}
	}
	return mounts, nil
}

// inHome expands the ~ of a guest path.
func inHome(path, user string) string {
	if path == "~" || strings.HasPrefix(path, "~/") {
		return "/home/" + user + path[1:]
	}
	return path
}
