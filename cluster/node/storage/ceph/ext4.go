package ceph

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/child"
)

const (
	blockBytes = 4096
	ownBlocks  = 16 // for the root directory, lost+found and the probe file
)

// ext4Features are fixed, so that every node can check and mount what a newer one has formatted.
const ext4Features = "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg," +
	"sparse_super,large_file,huge_file,dir_nlink,extra_isize,metadata_csum"

// errDamaged is not retried.
var errDamaged = fmt.Errorf("%w: its file system is damaged", cluster.ErrInvalid)

func damaged(detail string) error {
	return fmt.Errorf("%w (%s); ask an operator to repair it as docs/operate/ceph.md describes, or roll it back to a snapshot or backup from before the damage", errDamaged, detail)
}

// system runs a program that works on a device or a file system. Such work is left to programs,
// because a thread that hangs in the kernel would keep the launcher from exiting and restarting.
func system(ctx context.Context, program string, args ...string) error {
	err := child.Run(ctx, exec.CommandContext(ctx, program, args...), nil)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %s: %w", cluster.ErrUnavailable, program, err)
	}
	return err
}

// isIOError reports whether a program has failed because the device refuses I/O, or because ext4
// has stopped writing after an error.
func isIOError(err error) bool {
	said := child.Stderr(err)
	return strings.Contains(said, "Input/output error") || strings.Contains(said, "Read-only file system")
}

// format creates a file system on a device that contains only zeros, and leaves its image thin.
func format(ctx context.Context, device string) error {
	return system(ctx, "mke2fs", "-q", "-t", "ext4", "-O", ext4Features, "-b", strconv.Itoa(blockBytes), "-I", "256", "-i", "8192", "-m", "0",
		"-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", device)
}

func replay(ctx context.Context, device string) error {
	return e2fsck(ctx, device, "-p", "-E", "journal_only")
}

// check replays the journal, and examines the file system if the kernel has recorded errors. It
// repairs nothing, because even the repairs of `e2fsck -p` can remove files without a trace.
func check(ctx context.Context, device string) error {
	if err := replay(ctx, device); err != nil {
		return err
	}
	return examine(ctx, device)
}

// examine lets e2fsck mark a file system as checked, but only if it has found no problem.
func examine(ctx context.Context, device string, options ...string) error {
	if err := e2fsck(ctx, device, append(options, "-n")...); err != nil {
		return err
	}
	return e2fsck(ctx, device, append(options, "-p")...)
}

func e2fsck(ctx context.Context, device string, options ...string) error {
	const corrected, uncorrected, failed = 1 | 2, 4, 8 // bits of e2fsck's exit code
	err := system(ctx, "e2fsck", append(options, device)...)
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case !exited || exit.ExitCode() < 0:
		return err
	case exit.ExitCode()&^corrected == 0:
		return nil
	case exit.ExitCode()&(uncorrected|failed) == 0:
		return err
	}
	// e2fsck fails in the same way if it cannot read the device.
	if err := readFirstBlock(ctx, device); err != nil {
		return err
	}
	return damaged("e2fsck finds errors")
}

// readFirstBlock tests a device. It drops the cache first, because iflag=direct fails with the dd
// of uutils, whose buffer is not aligned.
func readFirstBlock(ctx context.Context, device string) error {
	if err := system(ctx, "blockdev", "--flushbufs", device); err != nil {
		return err
	}
	return system(ctx, "dd", "if="+device, "of=/dev/null", "bs=4096", "count=1", "status=none")
}

// mountDevice mounts a file system. With _netdev, systemd unmounts it before it stops the network.
func mountDevice(ctx context.Context, device, point string, readOnly bool) error {
	options := "nodev,noinit_itable,errors=remount-ro,_netdev,"
	if readOnly {
		return system(ctx, "mount", "-t", "ext4", "-o", options+"ro", device, point)
	}
	return system(ctx, "mount", "-t", "ext4", "--rw", "-o", options+"discard", device, point)
}

// measure returns the used space of a mounted file system. ext4 answers without I/O.
func measure(point string) (bytes int64, full bool) {
	var s unix.Statfs_t
	if unix.Statfs(point, &s) != nil || s.Type != unix.EXT4_SUPER_MAGIC {
		return 0, false
	}
	return max(int64(s.Blocks-s.Bfree)-ownBlocks, 1) * blockBytes, s.Bavail < ownBlocks || s.Ffree == 0
}
