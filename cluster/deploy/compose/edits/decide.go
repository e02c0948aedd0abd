package edits

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// decisions are the outcome of a comparison.
type decisions struct {
	// the changes, in the order in which they are made
	records, removals, writes []foldersync.Change

	conflicts     []*file // both sides have changed them
	theirs        []*file // only a service has changed or deleted them, and the user may want them
	leftOver      []*file // deletions that git cannot undo
	keptDatabases []string

	writing map[string]bool // directories that the changes create
	blocked map[string]bool // paths that do not become what the user has
	filled  map[string]bool // the user's directories that have entries
}

func (c *comparison) decideAll(ctx context.Context) {
	c.writing, c.blocked, c.filled = map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, f := range c.sorted {
		if f.local != nil {
			c.filled[path.Dir(f.Path)] = true
		}
		switch {
		case f.local == nil:
		case len(c.blocked) > 0 && isBelow(f.Path, c.blocked):
		case !f.edited():
			c.decideUnedited(f)
		case f.Has == f.version, c.Scope != Named && c.git.listed[f.Path] != tracked && c.predates(f):
			c.record(f, c.sentOf(f))
		default:
			c.decideEdit(f)
		}
	}
	emptied := map[string]bool{} // directories that lose a file
	for _, f := range slices.Backward(c.sorted) {
		if f.local == nil && c.decideDeletion(ctx, f, emptied[f.Path]) {
			c.removals = append(c.removals, foldersync.Change{Path: f.Path, Action: foldersync.Remove, Expect: f.Has})
			emptied[path.Dir(f.Path)] = true
		}
	}
	slices.Reverse(c.leftOver)
}

// sentOf returns the record of the user's file.
func (c *comparison) sentOf(f *file) foldersync.Sent {
	sent := foldersync.Sent{Version: f.version, Size: f.local.Size, Mode: uint32(f.local.Mode & 0o777), Tracked: f.Sent.Tracked}
	if c.Scope != Named && c.noGit == nil {
		sent.Tracked = c.git.listed[f.Path] == tracked
	}
	return sent
}

func (c *comparison) record(f *file, sent foldersync.Sent) {
	c.records = append(c.records, foldersync.Change{Path: f.Path, Action: foldersync.Record, Sent: sent})
}

// decideUnedited handles a file whose content is as it was sent.
func (c *comparison) decideUnedited(f *file) {
	sent := c.sentOf(f)
	modes := sent.Mode ^ f.Sent.Mode
	if c.Scope != Named {
		modes &^= 0o020 // the umask of a checkout decides it
	}
	switch kind := foldersync.Kind(f.local.Typeflag); {
	case modes != 0 && kind == f.Kind && kind != foldersync.Link:
		c.writes = append(c.writes, foldersync.Change{Path: f.Path, Action: foldersync.Chmod, Sent: sent})
	case sent.Tracked != f.Sent.Tracked:
		sent.Mode = f.Sent.Mode
		c.record(f, sent)
	}
	if f.untouched() || f.isDirectory() || c.Scope == Named {
		return
	}
	if sent.Tracked && c.databases.Of(f.Path, true) == "" || c.Shareable && f.Has.Exists() {
		c.theirs = append(c.theirs, f)
	}
}

// decideEdit handles a file that is new or has changed.
func (c *comparison) decideEdit(f *file) {
	if c.replaceable(f) {
		c.write(f)
	} else {
		c.conflicts, c.blocked[f.Path] = append(c.conflicts, f), true
	}
}

// write adds a file, after the parents that a service has deleted.
func (c *comparison) write(f *file) {
	if parent := c.files[path.Dir(f.Path)]; parent != nil && !parent.Has.Exists() && !c.writing[parent.Path] {
		c.write(parent)
	}
	h := f.local
	c.writing[f.Path] = true
	c.writes = append(c.writes, foldersync.Change{
		Path: f.Path, Action: foldersync.Write, Sent: c.sentOf(f), Expect: f.Has,
		Kind: foldersync.Kind(h.Typeflag), Link: h.Linkname, UID: h.Uid, GID: h.Gid,
	})
}

// decideDeletion reports whether to remove a file that the user does not have. emptied says that a
// file in it is removed.
func (c *comparison) decideDeletion(ctx context.Context, f *file, emptied bool) bool {
	recorded := f.Sent.Version.Exists()
	switch {
	case !f.Has.Exists():
		return recorded
	case f.Kind == foldersync.Directory:
		return emptied || c.Scope == Named && (recorded || c.cameFromHere(f)) || recorded && c.followsDeletion(f) && c.cameFromHere(f)
	case c.Scope == Named:
		if f.untouched() && f.Sent.Tracked || c.stored[f.Path] && recorded || c.cameFromHere(f) {
			return true
		}
	case !recorded: // git has tracked it, and the volume has no record
		if !c.stored[f.Path] || !c.cameFromHere(f) {
			return false
		}
		c.record(f, foldersync.Sent{Version: f.Has, Tracked: true}) // in case the transfer is interrupted
		return true
	case !c.ignored[f.Path] && c.wasTracked(ctx, f), c.followsDeletion(f) && f.untouched() && c.cameFromHere(f):
		if c.replaceable(f) {
			return true
		}
	default:
		if f.untouched() && (c.emptied || c.cameFromHere(f)) { // a fetched copy stays the service's
			c.leftOver = append(c.leftOver, f)
		}
		return false
	}
	c.conflicts = append(c.conflicts, f)
	return false
}

// buildOutput matches the outermost directory of a path that package managers and builds usually
// write.
var buildOutput = lazyregexp.New(`^(.*?/)??(\.next|\.nuxt|\.output|\.?venv|_site|build|dist|node_modules|out|target|vendor)/`)

// followsDeletion reports whether a file that git never had is deleted with the user's copy. The
// volume may have the only copy of data, so that holds just for a draft of code, and for
// build output that has been replaced.
func (c *comparison) followsDeletion(f *file) bool {
	if c.emptied {
		return false
	}
	if output := strings.TrimSuffix(buildOutput.FindString(f.Path), "/"); output != "" && c.filled[output] {
		return true
	}
	return !c.ignored[f.Path] && (c.Scope == All || c.noGit == nil && c.sentFromHere().Has(asDraft(f.Has), time.Now()))
}

// asDraft returns what this machine's record also gets for a file that git lists, if it is sent or
// fetched after the volume's first upload.
func asDraft(v foldersync.Version) foldersync.Version {
	v[0] = ^v[0]
	return v
}

// wasTracked reports whether a deleted file is code that git has, rather than data.
func (c *comparison) wasTracked(ctx context.Context, f *file) bool {
	if c.noGit != nil || c.emptied && !c.stored[f.Path] { // another disk or repository may belong there
		return false
	}
	return f.Sent.Tracked || c.git.listed[f.Path] == tracked || c.git.trackedOnce(ctx)[f.Path]
}
