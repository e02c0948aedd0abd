package watch

import (
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/fsnotify/fsnotify"
)

// A queue holds the changes of a tree that wait to be sent, in the order of its fields.
type queue struct {
	releases []change // all at once: a stale pin hides the host's state
	newDirs  []change // parents first
	changed  []string // files, newest first, so that an edit overtakes a large checkout
	waiting  map[string]fsnotify.Op
	initial  []string // files to pin
}

// ignored reports whether a file is SQLite's shared memory, which changes only through mmap.
func ignored(path string) bool { return strings.HasSuffix(path, "-shm") }

func (t *tree) queueInitial(path string, entry fs.DirEntry) {
	switch {
	case !entry.Type().IsRegular() || ignored(path):
	case len(t.initial) < t.limits.files:
		t.initial = append(t.initial, path)
	default:
		t.gaps[fmt.Sprintf("only the top %d files can be watched one by one; watch their directories", t.limits.files)] = true
	}
}

func (t *tree) queueFile(path string, op fsnotify.Op) {
	if t.dirs[path] != nil { // it was a directory
		t.remove(path)
	}
	if ignored(path) {
		return
	}
	if len(t.changed) >= t.limits.storm && t.dirs[parentOf(path)].children[path] {
		t.setPinned(path, false)
		t.releases = append(t.releases, change{path, noPin, noEvent, noOwner})
	}
	if len(t.changed) >= t.limits.backlog {
		t.gaps[fmt.Sprintf("more than %d files changed at once; restart your watchers", t.limits.backlog)] = true
		return
	}
	t.changed = append(t.changed, path)
	t.waiting[path] |= op
}

// pending reports whether next has something to send.
func (q *queue) pending() bool {
	return len(q.releases)+len(q.newDirs)+len(q.changed)+len(q.initial) > 0
}

// next returns the next batch.
func (t *tree) next() []change {
	batch := t.releases
	t.releases = nil
	for room := t.limits.batch; room > 0 && t.pending(); room-- {
		switch last := len(t.changed) - 1; {
		case len(t.newDirs) > 0:
			if t.dirs[t.newDirs[0].path] != nil {
				batch = append(batch, t.newDirs[0])
			}
			t.newDirs = t.newDirs[1:]
		case last >= 0:
			if path := t.changed[last]; t.waiting[path] != 0 {
				batch = t.appendFile(batch, path, t.waiting[path])
				delete(t.waiting, path)
			}
			t.changed = t.changed[:last]
		default:
			batch, t.initial = t.appendFile(batch, t.initial[0], 0), t.initial[1:]
		}
	}
	return batch
}

// appendFile adds the change for a file as it is now, after the events op. A file that is gone has
// an event of its own.
func (t *tree) appendFile(batch []change, path string, op fsnotify.Op) []change {
	changed := op != 0
	info, err := os.Lstat(t.onHost(path))
	if err != nil || info.IsDir() || t.dirs[path] != nil || t.dirs[parentOf(path)] == nil {
		return batch
	}
	p, e := classify(t.onHost(path), info)
	if !t.setPinned(path, p == pinFile) {
		p = noPin
	} else if op.Has(fsnotify.Create) {
		p = pinReplaced
	}
	if !changed {
		e = noEvent
	} else if e == touched {
		if len(t.reported) >= t.limits.backlog {
			clear(t.reported)
		}
		t.reported[path] = versionOf(info)
	}
	if !changed && p == noPin {
		return batch
	}
	return append(batch, change{path, p, e, t.owner(versionOf(info))})
}
