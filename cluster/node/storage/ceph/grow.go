package ceph

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

var _ storage.Grower = (*Driver)(nil)

// growsOnline reports whether the node may resize a mounted file system. Nodes in containers and
// sandboxes often lack the capability.
var growsOnline = sync.OnceValue(func() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
})

// imageMiB is the size of a volume's image. That of a file system has room for ext4's metadata, and
// for later growth if the node cannot resize it online. [fit] withholds the surplus.
func imageMiB(content cluster.VolumeContent, mib int64) int64 {
	if content != cluster.ContentFiles {
		return mib
	}
	if !growsOnline() {
		mib += min(4*mib+1<<10, 32<<10)
	}
	return mib + mib/8 + 32
}

// Grow implements storage.Grower. A file system that is not mounted grows when it next is.
func (d *Driver) Grow(ctx context.Context, id string, mib int64) error {
	return d.locked(ctx, id, func() error {
		found, err := d.lookWhole(ctx, id)
		if err != nil {
			return err
		}
		size := found.Size >> 20
		if mib > found.volumeMiB() {
			size = max(size, imageMiB(found.content(), mib))
			err = d.resize(ctx, found, size, mib)
		}
		m, mounted := d.mountOf(id)
		if err != nil || !mounted {
			return err
		}
		if err := mapperOf(m.Device).refresh(ctx, d.mapping(id), m.Device, size<<20); err != nil {
			return err
		}
		return fit(ctx, m.Device, d.mapping(id).point(), max(mib, found.volumeMiB()))
	})
}

func (d *Driver) resize(ctx context.Context, found image, imageMiB, volumeMiB int64) error {
	err := d.room(ctx) // a full Ceph would block the write
	if err == nil && imageMiB<<20 > found.Size {
		_, err = d.rbd(ctx, "resize", "--no-progress", "--size", fmt.Sprintf("%dM", imageMiB), d.spec(found.name))
	}
	if err != nil || found.content() != cluster.ContentFiles {
		return err
	}
	if _, err := d.rbd(ctx, "image-meta", "set", d.spec(found.name), fileSystemKey(volumeMiB), "yes"); err != nil {
		return err
	}
	return d.removeKeys(ctx, found.name, []string{fileSystemKey(found.volumeMiB())})
}

var errNeedsRestart = fmt.Errorf("%w: its node cannot grow a mounted file system that far, because it lacks CAP_SYS_RESOURCE; "+
	"stop all instances that use the volume, and start them again", cluster.ErrConflict)

// fit lets instances write exactly a volume's size to its mounted file system.
func fit(ctx context.Context, device, point string, mib int64) error {
	if growsOnline() {
		if err := system(ctx, "resize2fs", device); err != nil {
			return err
		}
	}
	var s unix.Statfs_t
	if err := unix.Statfs(point, &s); err != nil {
		return err
	}
	const ext4Reserve = 256 // blocks that ext4 needs to finish the writes that it has accepted
	surplus := int64(s.Blocks) - (mib<<20/blockBytes + ownBlocks)
	// Where /sys is read-only, the limit is the size of the image.
	_ = os.WriteFile(filepath.Join("/sys/fs/ext4", filepath.Base(device), "reserved_clusters"), []byte(strconv.FormatInt(max(surplus, ext4Reserve), 10)), 0)
	if surplus < ext4Reserve && !growsOnline() {
		return errNeedsRestart
	}
	return nil
}

// resizeOffline grows a file system that is not mounted to the size of its image.
func resizeOffline(ctx context.Context, device string) error {
	if err := examine(ctx, device, "-f"); err != nil {
		return err
	}
	return system(ctx, "resize2fs", device)
}
