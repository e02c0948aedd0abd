package watch

import (
	"bytes"
	"io/fs"
	"os"
	"syscall"

	"github.com/fsnotify/fsnotify"
	"golang.org/x/sys/unix"
)

// A change tells the agent what to do about one path.
type change struct {
	path  string // "." for the root, and "./dir/file" below it
	pin   pin
	event event
	owner int // the uid that the agent sets again to raise IN_ATTRIB, or noOwner
}

const noOwner = -1

// A pin says whether the agent holds the path's inode from now on.
type pin byte

const (
	noPin   pin = '-'
	pinDir  pin = 'd'
	pinFile pin = 'f'
	// pinReplaced is pinFile for a path that has another inode on the host now.
	pinReplaced pin = 'r'
)

// An event is what watchers in the guest get.
type event byte

const (
	noEvent event = '-'
	written event = 'w' // IN_MODIFY and IN_CLOSE_WRITE
	touched event = 'a' // IN_ATTRIB
	removed event = 'x' // IN_ATTRIB and IN_MODIFY on the parent
)

// maxPinnedSize is the size of the largest file that is pinned.
const maxPinnedSize = 1 << 20

// classify chooses the pin and the event for anything but a directory.
//
// Only small text files are pinned: a pinned inode keeps its mapped pages until the agent drops
// them, and a program that was just rebuilt must never run from those.
func classify(path string, info fs.FileInfo) (pin, event) {
	if !info.Mode().IsRegular() {
		return noPin, touched
	}
	text := isText(path)
	// A program cannot be started while it is open for writing.
	if unix.Access(path, unix.W_OK) != nil || !text && info.Mode()&0o111 != 0 {
		if _, err := unix.Lgetxattr(path, "security.capability", nil); err == nil || info.Mode()&(fs.ModeSetuid|fs.ModeSetgid) != 0 {
			return noPin, noEvent // chown would clear these
		}
		return noPin, touched
	}
	if text && info.Size() <= maxPinnedSize {
		return pinFile, written
	}
	return noPin, written
}

// isText reports whether a file begins without a NUL byte.
func isText(path string) bool {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_NOATIME, 0)
	if os.IsPermission(err) { // O_NOATIME is for the owner
		file, err = os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	}
	if err != nil {
		return false
	}
	defer file.Close()
	var head [512]byte
	n, _ := file.ReadAt(head[:], 0)
	return !bytes.Contains(head[:n], []byte{0})
}

// A version tells real changes of attributes from the agent's chown, which changes only the ctime.
type version struct {
	modified syscall.Timespec
	mode     fs.FileMode
	uid, gid uint32
}

func versionOf(info fs.FileInfo) version {
	s := info.Sys().(*syscall.Stat_t)
	v := version{mode: info.Mode(), uid: s.Uid, gid: s.Gid}
	if !info.IsDir() { // changes of its entries have their own events
		v.modified = s.Mtim
	}
	return v
}

// inPlace reports whether the events in op leave a path's inode in place. On a directory, a write
// event means only that its modification time changed.
func inPlace(op fsnotify.Op) bool { return op&^(fsnotify.Chmod|fsnotify.Write) == 0 }
