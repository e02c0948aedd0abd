package guestos

import (
	"context"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// InFstab escapes a path as fstab(5) and /proc/mounts do.
func InFstab(path string) string { return strings.NewReplacer(" ", `\040`, `\`, `\134`).Replace(path) }

// Unmount unmounts shares in the guest, and removes them from its fstab.
func Unmount(ctx context.Context, client *guest.Client, shares []ccloudvm.Share) error {
	if len(shares) == 0 {
		return nil
	}
	var paths, listed []string
	for _, s := range shares {
		paths, listed = append(paths, s.InGuest()), append(listed, InFstab(s.InGuest()))
	}
	_, err := AsRoot(ctx, client, "unshare.sh", nil, paths...)
	if err == nil {
		_, err = AsRoot(ctx, client, "unmount.sh", nil, listed...)
	}
	return err
}

// SetBinds replaces the guest's bind mounts with binds. It deletes no data.
func SetBinds(ctx context.Context, client *guest.Client, user string, binds []state.Bind) error {
	words := []string{user}
	for _, b := range binds {
		mode := "rw"
		if b.ReadOnly {
			mode = "ro"
		}
		words = append(words, b.From, b.To, InFstab(b.From)+" "+InFstab(b.To)+" none bind,nofail,"+mode)
	}
	if _, err := AsRoot(ctx, client, "binds.sh", nil, words...); err != nil {
		return ccloudvm.GuestError(err, "cannot change the project's directories in the guest: %v", err)
	}
	return nil
}

// NinePOptions are the options of a 9p mount (ADR 27). cache=mmap allows shared mappings, which
// SQLite needs. Since Linux 6.4 it also caches reads and writes, unless directio is set; older
// kernels ignore that option. A large msize makes up for the missing cache. With nofail, a guest
// boots without its share.
const NinePOptions = "trans=virtio,version=9p2000.L,msize=512000,cache=mmap,directio,nofail"

// GuestMount adds the file system type and the mount options.
func GuestMount(m ccloudvm.Mount, backend ccloudvm.Backend) workload.Mount {
	options := NinePOptions
	if backend == ccloudvm.BackendVirtiofs {
		options = VirtiofsOptions
	}
	if m.ReadOnly {
		options += ",ro"
	}
	return workload.Mount{Mount: m, Type: string(backend), Options: options}
}

// VirtiofsOptions are the options of a virtiofs mount. mount.sh recognizes the type by them.
const VirtiofsOptions = "defaults,nofail"
