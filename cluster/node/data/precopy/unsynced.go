package precopy

import (
	"os"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	maxUnsynced   = 512 // descriptors
	parallelSyncs = 16  // concurrent calls of fsync share commits of the journal
)

// unsynced is what a receiver has changed during a pass. It syncs those files one by one, because
// syncfs also waits for the dirty data of all other tenants. For many files it uses syncfs.
type unsynced struct {
	files []int // duplicated descriptors
	all   bool
}

// add notes a regular file or a directory, and starts to write it back.
func (u *unsynced) add(file *os.File) {
	if u.all {
		return
	}
	duplicate, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		u.addAll()
		return
	}
	startWriteback(duplicate)
	if u.files = append(u.files, duplicate); len(u.files) > maxUnsynced {
		u.addAll()
	}
}

// addAll notes a change that fsync does not cover on every file system, such as a new link.
func (u *unsynced) addAll() {
	u.reset()
	u.all = true
}

func (u *unsynced) reset() {
	for _, file := range u.files {
		unix.Close(file)
	}
	u.files, u.all = u.files[:0], false
}

// sync makes the changes durable. root is a directory of their file system that was opened before
// them, so that syncfs reports their errors.
func (u *unsynced) sync(root *os.File) error {
	defer u.reset()
	if u.all {
		return os.NewSyscallError("syncfs", unix.Syncfs(fd(root)))
	}
	var group errgroup.Group
	group.SetLimit(parallelSyncs)
	for _, file := range u.files {
		group.Go(func() error { return os.NewSyscallError("fsync", unix.Fsync(file)) })
	}
	return group.Wait()
}

// startWriteback does not wait for the disk. The next sync reports any error.
func startWriteback(file int) { _ = unix.SyncFileRange(file, 0, 0, unix.SYNC_FILE_RANGE_WRITE) }
