package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

const (
	selinuxAttribute = "security.selinux"
	// containerFile lets any container use a file that is mounted into it (container_selinux(8)).
	containerFile = "system_u:object_r:container_file_t:s0\x00"
)

// ownSources lists the files and directories of ciao that a container mounts. Granted directories
// are not among them, because other programs of the host may depend on their labels.
func ownSources(instance driver.Instance) (paths []string) {
	for _, v := range instance.Volumes {
		paths = append(paths, v.Place.Directory)
	}
	for _, bind := range instance.Binds() {
		paths = append(paths, bind.Source)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// relabel lets containers use some trees, if the engine confines them with SELinux. It checks every
// file, because a volume may have been restored, or written by a node without SELinux.
func (d *Driver) relabel(ctx context.Context, progress func(step, message string), paths ...string) error {
	if len(paths) == 0 {
		return nil
	}
	if _, _, err := d.hookSupport(ctx); err != nil || !d.hooking.selinux.Load() {
		return err
	}
	progress("volume", "labelling its files for SELinux")
	for _, path := range paths {
		if err := labelTree(ctx, path); err != nil {
			return driver.Classify(fmt.Errorf("label its files for SELinux: %w", err))
		}
	}
	return nil
}

// labelTree follows no link, even if a running container changes the tree.
func labelTree(ctx context.Context, root string) (failure error) {
	label := make([]byte, len(containerFile))
	usage.Walk(ctx, root, func(directory int, name string, _ *unix.Stat_t) {
		if directory != unix.AT_FDCWD {
			name = fmt.Sprintf("/proc/self/fd/%d/%s", directory, name)
		}
		if size, err := unix.Lgetxattr(name, selinuxAttribute, label); err == nil && string(label[:size]) == containerFile {
			return // a new ctime would make the next backup read the file again
		}
		// A file system without labels has one context for all files, which its operator chooses.
		if err := unix.Lsetxattr(name, selinuxAttribute, []byte(containerFile), 0); !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EOPNOTSUPP) {
			failure = cmp.Or(failure, err)
		}
	})
	return cmp.Or(ctx.Err(), failure)
}
