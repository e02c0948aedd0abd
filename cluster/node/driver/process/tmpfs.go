package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/ciaocloud/ciao/cluster"
)

// tmpfsSize is the size of /run and of /tmp in bytes: half of the instance's memory, towards which
// their content counts. The kernel's default is half of the machine's.
func tmpfsSize(r cluster.Requirements) int64 { return r.Most().MemoryMiB << 20 / 2 }

// tmpfsMounts puts /run and /tmp in memory. At each start the runtime fills them from the
// directories that they cover, which the process cannot change. A directory stays on disk if it is
// a link, if its content would take more than half of the tmpfs, or if the runtime cannot copy it.
func tmpfsMounts(root string, described description) ([]specs.Mount, error) {
	var mounts []specs.Mount
	size := tmpfsSize(described.Spec.Requirements)
	for _, name := range []string{"/run", "/tmp"} {
		err := os.Mkdir(root+name, 0o755)
		if err == nil { // the image has none
			err = os.Chmod(root+name, os.ModeSticky|0o777)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		info, err := os.Lstat(root + name)
		if err != nil {
			return nil, err
		}
		if !info.IsDir() || name == "/tmp" && described.TmpOnDisk || !fits(root+name, size/2) {
			continue
		}
		stat := info.Sys().(*syscall.Stat_t)
		mounts = append(mounts, specs.Mount{
			Destination: name,
			Type:        "tmpfs",
			Source:      "tmpfs",
			Options: []string{
				"nosuid", "nodev", "tmpcopyup", fmt.Sprintf("size=%d", size), fmt.Sprintf("mode=%o", stat.Mode&0o7777),
				fmt.Sprintf("uid=%d", stat.Uid), fmt.Sprintf("gid=%d", stat.Gid),
			},
		})
	}
	return mounts, nil
}

// fits says whether the runtime can copy a directory into so many bytes of a tmpfs. runc fails on
// named pipes and sockets.
func fits(directory string, room int64) bool {
	err := filepath.WalkDir(directory, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 {
			return errors.ErrUnsupported
		}
		if room -= info.Size() + int64(os.Getpagesize()); room < 0 {
			return syscall.ENOSPC
		}
		return nil
	})
	return err == nil
}

// renewRun restores the image's /run for a process of layout 0, which wrote to it on disk. What it
// wrote moves to /run.old-*. After a crash it can be repeated.
func renewRun(ctx context.Context, c carrier, described description) error {
	run, fresh := c.File("root/run"), c.File("root.new")
	if info, err := os.Lstat(run); err == nil && !info.IsDir() || described.Image == nil {
		return nil
	}
	defer os.RemoveAll(fresh)
	if err := errors.Join(os.RemoveAll(fresh), os.Mkdir(fresh, 0o755)); err != nil {
		return err
	}
	if err := unpack(ctx, *described.Image, fresh); err != nil {
		return err
	}
	if err := os.Remove(run); err != nil && !missing(err) { // it is not empty
		old, err := os.MkdirTemp(c.File("root"), "run.old-")
		if err != nil {
			return err
		}
		if err := syscall.Rename(run, old); err != nil { // os.Rename replaces no directory
			return err
		}
	}
	if err := os.Rename(fresh+"/run", run); !missing(err) {
		return err
	}
	return nil
}
