package watch

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"
)

// limits bound the work for one mount.
type limits struct {
	dirs    int // watched on the host and pinned in the guest
	files   int // pinned in the guest
	backlog int // changes that wait, and entries that are read from one directory
	storm   int // with more waiting changes than this, their files are unpinned at once
	batch   int // changes that are sent before the agent has to answer
}

// hostLimits leaves most of the user's inotify watches to editors.
func hostLimits() limits {
	l := limits{dirs: 8192, files: 4096, backlog: 65536, storm: 256, batch: 64}
	text, _ := os.ReadFile("/proc/sys/fs/inotify/max_user_watches")
	if watches, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
		l.dirs = min(l.dirs, watches/16)
	}
	return l
}

// unwatched are the names of directories that are large, and that nobody edits by hand.
var unwatched = []string{".git", ".hg", ".jj", ".svn", "node_modules", ".venv", "__pycache__", ".cache"}

// A tree turns inotify's events for one mount into changes. It is not safe for concurrent use.
type tree struct {
	mount   Mount
	limits  limits
	skip    func(hostPath string) bool
	watcher *fsnotify.Watcher
	lost    chan struct{} // receives when the kernel has dropped events; then set overflow

	dirs   map[string]*directory
	pinned int // files

	dirty    map[string]fsnotify.Op // events since the last settle
	settled  [2]time.Time           // when the last two were
	overflow bool                   // events were lost since one of them
	reported map[string]version     // of the files that were last touched in the guest

	queue
	gaps map[string]bool // why the tree is watched incompletely
}

// A directory is watched on the host and pinned in the guest.
type directory struct {
	version  version
	children map[string]bool // the paths of its watched directories and pinned files
}

// newTree starts to watch a mount. The caller closes t.watcher.
func newTree(m Mount, l limits, skip func(string) bool) (*tree, error) {
	var err error
	if m.Path, err = filepath.EvalSymlinks(m.Path); err != nil {
		return nil, err
	}
	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, fmt.Errorf("cannot use inotify on the host (raise fs.inotify.max_user_instances): %w", err)
	}
	t := &tree{
		mount:    m,
		limits:   l,
		skip:     skip,
		watcher:  watcher,
		lost:     make(chan struct{}, 1),
		dirs:     map[string]*directory{},
		dirty:    map[string]fsnotify.Op{},
		settled:  [2]time.Time{time.Now(), time.Now()},
		reported: map[string]version{},
		queue:    queue{waiting: map[string]fsnotify.Op{}},
		gaps:     map[string]bool{},
	}
	go func() { // fsnotify sends errors while it holds the lock that Add and Remove need
		for err := range watcher.Errors {
			if errors.Is(err, fsnotify.ErrEventOverflow) && len(t.lost) == 0 {
				t.lost <- struct{}{}
			}
		}
	}()
	t.scan(".", noEvent, time.Time{})
	return t, nil
}

func (t *tree) onHost(path string) string { return filepath.Join(t.mount.Path, path) }

func parentOf(path string) string { return path[:max(0, strings.LastIndexByte(path, '/'))] }

// note records an event for the next settle.
func (t *tree) note(e fsnotify.Event) {
	rest, err := filepath.Rel(t.mount.Path, e.Name)
	switch {
	case err != nil:
	case len(t.dirty) >= t.limits.backlog:
		t.overflow = true
	case rest == ".":
		t.dirty["."] |= e.Op
	default:
		t.dirty["./"+rest] |= e.Op
	}
}

// settle compares the paths that had events with the disk, and queues the changes.
func (t *tree) settle() {
	dirty, since := t.dirty, t.settled[0]
	t.dirty, t.settled = map[string]fsnotify.Op{}, [2]time.Time{t.settled[1], time.Now()}
	// A watch follows a renamed directory, so it must go before the new name is watched.
	for path, op := range dirty {
		if !inPlace(op) {
			t.unwatch(path)
		}
	}
	if t.overflow {
		t.overflow = false
		t.unwatch(".")
		t.scan(".", touched, since.Add(-time.Second)) // timestamps are coarse
	}
	for _, path := range slices.Sorted(maps.Keys(dirty)) {
		t.examine(path, dirty[path])
	}
}

// examine queues the changes of one path.
func (t *tree) examine(path string, op fsnotify.Op) {
	if path != "." && t.dirs[parentOf(path)] == nil {
		return
	}
	info, err := os.Lstat(t.onHost(path))
	known := t.dirs[path]
	switch {
	case err != nil && path != ".":
		t.remove(path)
	case err != nil:
		t.scan(path, touched, time.Time{})
	case !info.IsDir():
		if op != fsnotify.Chmod || t.reported[path] != versionOf(info) {
			t.queueFile(path, op)
		}
	case !inPlace(op):
		t.scan(path, touched, time.Time{})
	case known != nil && known.version != versionOf(info):
		known.version = versionOf(info)
		t.newDirs = append(t.newDirs, change{path, pinDir, touched, t.owner(known.version)})
	}
}

// scan watches the tree at root, breadth first, so that a limit cuts off the deepest directories.
// It queues e for each new directory. Unless e is noEvent, it also queues the files of new
// directories, and the other files that changed after since.
func (t *tree) scan(root string, e event, since time.Time) {
	for paths := []string{root}; len(paths) > 0; paths = paths[1:] {
		path := paths[0]
		known := t.dirs[path] != nil
		entries, ok := t.watch(path, e)
		if !ok {
			if t.dirs[path] != nil {
				t.remove(path)
			}
			continue
		}
		missing := maps.Clone(t.dirs[path].children)
		for _, entry := range entries {
			child := path + "/" + entry.Name()
			delete(missing, child)
			switch {
			case entry.IsDir():
				paths = append(paths, child)
			case e == noEvent:
				t.queueInitial(child, entry)
			case !known || changedAfter(entry, since):
				t.queueFile(child, fsnotify.Create)
			}
		}
		for child := range missing {
			t.remove(child)
		}
	}
}

func changedAfter(entry fs.DirEntry, since time.Time) bool {
	info, err := entry.Info()
	return err == nil && time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix()).After(since)
}

// watch adds one directory and lists it. It returns false for one that is not watched.
func (t *tree) watch(path string, e event) ([]fs.DirEntry, bool) {
	parent := t.dirs[parentOf(path)]
	if t.dirs[path] == nil && parent != nil && parent.children[path] { // it was a pinned file
		t.remove(path)
	}
	if path != "." && t.excluded(path) {
		return nil, false
	}
	if t.dirs[path] == nil && len(t.dirs) >= t.limits.dirs {
		t.gaps[fmt.Sprintf("only the top %d directories are watched; mount a smaller tree", t.limits.dirs)] = true
		return nil, false
	}
	info, entries, err := t.open(path)
	if err != nil {
		if errors.Is(err, syscall.ENOSPC) {
			t.gaps["the host has no inotify watches left; raise fs.inotify.max_user_watches"] = true
		} else if path == "." {
			t.gaps["the directory was moved, deleted or locked on the host; mount it again"] = true
		}
		return nil, false
	}
	if t.dirs[path] == nil {
		t.dirs[path] = &directory{children: map[string]bool{}}
		if parent != nil {
			parent.children[path] = true
		}
	}
	if v := versionOf(info); t.dirs[path].version != v {
		t.dirs[path].version = v
		t.newDirs = append(t.newDirs, change{path, pinDir, e, t.owner(v)})
	} else { // it may have been replaced, and a pin in virtiofs stays with the old inode
		t.newDirs = append(t.newDirs, change{path, pinDir, noEvent, noOwner})
	}
	return entries, true
}

// open watches a directory before it lists it, so that no entry is missed.
func (t *tree) open(path string) (fs.FileInfo, []fs.DirEntry, error) {
	dir, err := os.OpenFile(t.onHost(path), os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, nil, err
	}
	defer dir.Close()
	info, err := dir.Stat()
	if err == nil {
		err = t.watcher.Add(dir.Name())
	}
	if err != nil {
		return nil, nil, err
	}
	entries, _ := dir.ReadDir(t.limits.backlog) // an empty directory gives io.EOF
	if len(entries) == t.limits.backlog {
		t.gaps[fmt.Sprintf("a directory has more than %d entries", t.limits.backlog)] = true
	}
	return info, entries, nil
}

func (t *tree) excluded(path string) bool {
	if slices.Contains(unwatched, filepath.Base(path)) || t.skip(t.onHost(path)) {
		return true
	}
	_, err := os.Lstat(t.onHost(path + "/CACHEDIR.TAG")) // as in Cargo's target
	return err == nil
}

// unwatch removes the inotify watches of a subtree. A scan or a removal must follow.
func (t *tree) unwatch(path string) {
	if dir := t.dirs[path]; dir != nil {
		t.watcher.Remove(t.onHost(path)) // it may be gone already
		for child := range dir.children {
			t.unwatch(child)
		}
	}
}

// remove forgets a subtree, and queues the release of its pins and an event for its parent.
func (t *tree) remove(path string) {
	parent := t.dirs[parentOf(path)]
	if dir := t.dirs[path]; dir != nil {
		for child := range dir.children {
			t.remove(child)
		}
		t.watcher.Remove(t.onHost(path))
		delete(t.dirs, path)
	} else {
		t.setPinned(path, false)
	}
	if parent != nil {
		delete(parent.children, path)
		t.releases = append(t.releases, change{path, noPin, removed, t.owner(parent.version)})
	}
}

// setPinned records whether a file is pinned. It returns false if not, or if there is no room.
func (t *tree) setPinned(path string, pinned bool) bool {
	parent := t.dirs[parentOf(path)]
	switch {
	case parent == nil:
		return false
	case parent.children[path] == pinned:
	case !pinned:
		delete(parent.children, path)
		t.pinned--
	case t.pinned < t.limits.files:
		parent.children[path] = true
		t.pinned++
	}
	return parent.children[path]
}

func (t *tree) owner(v version) int {
	if t.mount.MappedOwners {
		return noOwner
	}
	return int(v.uid)
}

// status says how completely the tree is watched.
func (t *tree) status() string {
	if len(t.gaps) == 0 {
		return On
	}
	return "incomplete: " + strings.Join(slices.Sorted(maps.Keys(t.gaps)), ", and ")
}
