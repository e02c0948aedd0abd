package guestos

import (
	"context"
	"errors"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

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

// VirtiofsOptions are the options of a virtiofs mount.
const VirtiofsOptions = "defaults,nofail"

// formerOptions are the options of 9p mounts in releases without shared mappings.
const formerOptions = "trans=virtio,version=9p2000.L,msize=512000,cache=none,nofail"

// Mount mounts the shares that the guest lacks, and adds them to its fstab. It returns the tags of
// new 9p shares if the guest's kernel has no 9p.
func (g *Guest) Mount(ctx context.Context, mounts []workload.Mount) (unsupported []string, err error) {
	if len(mounts) == 0 {
		return nil, nil
	}
	var lines [][4]string
	for _, m := range mounts {
		lines = append(lines, [4]string{m.Tag, m.InGuest(), m.Type, m.Options})
	}
	var ours []string
	for _, options := range []string{NinePOptions, VirtiofsOptions, formerOptions} {
		ours = append(ours, options, options+",ro")
	}
	err = g.call(ctx, "mount", object{"shares": lines, "our_options": ours}, &unsupported)
	return unsupported, err
}

// Unmount unmounts shares. With forget, it also removes them from the guest's fstab.
func (g *Guest) Unmount(ctx context.Context, paths []string, forget bool) error {
	if len(paths) == 0 {
		return nil
	}
	return g.call(ctx, "unmount", object{"paths": paths, "forget": forget}, nil)
}

// Busy names the processes that use one of the paths.
func (g *Guest) Busy(ctx context.Context, paths []string) (processes []string, err error) {
	err = g.call(ctx, "busy", object{"paths": paths}, &processes)
	return processes, err
}

// SetBinds replaces the guest's bind mounts with binds. It deletes no data.
func (g *Guest) SetBinds(ctx context.Context, user string, binds []state.Bind) error {
	if err := g.call(ctx, "binds", object{"user": user, "binds": list(binds)}, nil); err != nil {
		return ccloudvm.GuestError(err, "cannot change the project's directories in the guest: %v", err)
	}
	return nil
}

// Bound reports whether all of these bind mounts are in place. It precedes the user's commands, so
// it does not wait for guestd to start.
func (g *Guest) Bound(ctx context.Context, binds []state.Bind) (bool, error) {
	check := []string{"sh", "-c", `while [ $# -gt 0 ]; do [ "$1" -ef "$2" ] || exit; shift 2; done`, "sh"}
	for _, b := range binds {
		check = append(check, b.From, b.To)
	}
	err := g.Run(ctx, guest.Command{Argv: check})
	if errors.As(err, new(*guest.ExitError)) {
		return false, nil
	}
	return err == nil, err
}

// list keeps a nil slice from becoming JSON's null.
func list[T any](items []T) []T { return append([]T{}, items...) }
