package edits

import (
	"archive/tar"
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
)

// file is a path on both sides.
type file struct {
	foldersync.File // in the volume, and in its record

	local   *tar.Header // nil if the user has none
	version foldersync.Version
}

func (f *file) isDirectory() bool { return f.local != nil && f.local.Typeflag == tar.TypeDir }

// edited reports whether the user's file differs from the one that was sent.
func (f *file) edited() bool { return f.version != f.Sent.Version }

// untouched reports whether the volume still has what was sent.
func (f *file) untouched() bool { return f.Has == f.Sent.Version }

// comparison is one attempt to make a volume current.
type comparison struct {
	*Folder
	Request

	git   *repository
	noGit error // why git lists no files

	answered    bool // the node has the volume
	origin      foldersync.Origin
	provisional bool
	files       map[string]*file
	sorted      []*file         // parents first
	strangers   []*file         // only the volume has them
	created     map[string]bool // directories with files that the record lacks
	newBytes    int64           // of the new, ignored path that is being walked
	skipped     map[string]bool // with everything below them
	databases   Databases
	absent      bool // the folder does not exist
	emptied     bool // it has only placeholders
	ignored     map[string]bool
	stored      map[string]bool // see repository.stored

	decisions
	unreadable, refused []foldersync.Refusal
	unsent              []unsent
}

func newComparison(f *Folder, request Request) *comparison {
	c := &comparison{Folder: f, Request: request, files: map[string]*file{}, created: map[string]bool{}, skipped: map[string]bool{}, databases: Databases{}}
	c.git = &repository{machine: f.machine, root: f.Folder.Path}
	for _, name := range f.Covered {
		c.skipped[name] = true
	}
	if f.sent != nil {
		f.sent.Reread()
	}
	return c
}

func (c *comparison) file(name string) *file {
	f := c.files[name]
	if f == nil {
		f = &file{File: foldersync.File{Path: name}}
		c.files[name] = f
	}
	return f
}

func (c *comparison) addWithParents(name string) {
	for ; name != "."; name = path.Dir(name) {
		c.file(name)
	}
}

// matters reports whether a problem with a file deserves a warning of its own at every command.
func (c *comparison) matters(name string) bool {
	return c.Scope != Tracked || c.git.listed[name] != unlisted
}

// isBelow reports whether a name, or one of its parents, is in a set.
func isBelow(name string, set map[string]bool) bool {
	for ; name != "."; name = path.Dir(name) {
		if set[name] {
			return true
		}
	}
	return set["."]
}

// run gathers the three states of each file, and decides what to do with it.
func (c *comparison) run(ctx context.Context) error {
	info, err := c.machine.Stat(c.local("."))
	if c.absent = err != nil || !info.IsDir(); c.Scope == Named {
		c.gatherNamed()
	} else if err := c.gatherAll(ctx); err != nil {
		return err
	}
	if c.absent {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(c.files)) {
		c.sorted = append(c.sorted, c.files[name])
	}
	c.hashAll(ctx)
	c.dropSkipped(ctx)
	if err := c.examine(ctx); err != nil {
		return err
	}
	c.decideAll(ctx)
	return context.Cause(ctx)
}

func (c *comparison) gatherNamed() {
	for _, name := range c.Names {
		c.addWithParents(name)
	}
	for _, name := range slices.Sorted(maps.Keys(c.files)) {
		c.describe(name)
	}
}

func (c *comparison) gatherAll(ctx context.Context) error {
	listed := make(chan error, 1)
	go func() { listed <- c.git.list(ctx) }()
	response, err := c.ask(ctx, foldersync.Request{List: true})
	if c.noGit = <-listed; err != nil {
		return err
	}
	c.note(response)
	for _, remote := range response.Files {
		if c.databases.Note(remote.Path); remote.Sent.Version.Exists() {
			c.file(remote.Path).File = remote
		} else {
			c.strangers = append(c.strangers, &file{File: remote})
			c.created[remote.Path] = remote.Kind == foldersync.Directory && !remote.Empty
		}
	}
	if c.absent {
		return nil
	}
	for _, name := range c.git.omitted {
		c.skipped[name] = true
	}
	c.walk(ctx, ".", false)
	// A file system that ignores case may list a file under another name than git does.
	var missed []string
	for name := range c.git.listed {
		if f := c.files[name]; (f == nil || f.local == nil) && name != "." && !isBelow(name, c.skipped) {
			missed = append(missed, name)
		}
	}
	slices.Sort(missed)
	for _, name := range missed {
		c.describe(name)
	}
	if c.origin == foldersync.NoRecord && c.git.listed["."] == tracked && !c.emptied {
		for name := range c.git.trackedOnce(ctx) {
			c.addWithParents(name)
		}
	}
	c.strangers = slices.DeleteFunc(c.strangers, func(s *file) bool {
		return c.skipped[s.Path] || c.files[s.Path] != nil && c.files[s.Path].local != nil || IsScratch(path.Base(s.Path))
	})
	return nil
}

func (c *comparison) note(response foldersync.Response) {
	c.answered, c.origin, c.provisional = true, response.Origin, response.Provisional
}

// dropSkipped removes the files whose edits are never sent, and finds those that git ignores.
func (c *comparison) dropSkipped(ctx context.Context) {
	var unknown []string
	c.sorted = slices.DeleteFunc(c.sorted, func(f *file) bool {
		if f.local != nil && !c.skipped[f.Path] && c.Scope != Named && !f.edited() {
			return false
		}
		if isBelow(f.Path, c.skipped) || f.local == nil && !f.Sent.Tracked && hasScratch(f.Path) {
			return true
		}
		if database := c.databases.Of(f.Path, !f.isDirectory()); database != "" && c.Scope != Named {
			if f.local != nil && !f.isDirectory() && (c.matters(f.Path) || !f.Has.Exists()) && !c.predates(f) && !slices.Contains(c.keptDatabases, database) {
				c.keptDatabases = append(c.keptDatabases, database)
			}
			return true
		}
		if f.local == nil && !f.Sent.Tracked {
			unknown = append(unknown, f.gitName())
		}
		return false
	})
	if c.Scope == Named || c.noGit != nil {
		return
	}
	for _, f := range c.strangers {
		unknown = append(unknown, f.gitName())
	}
	c.ignored = c.git.ignored(ctx, unknown)
	c.sorted = slices.DeleteFunc(c.sorted, func(f *file) bool {
		return f.local == nil && c.ignored[f.Path] && !(f.Has.Exists() && f.untouched())
	})
}

// gitName is the name of a file of the volume for repository.ignored.
func (f *file) gitName() string {
	if f.Kind == foldersync.Directory {
		return f.Path + "/"
	}
	return f.Path
}

func hasScratch(name string) bool {
	for ; name != "."; name = path.Dir(name) {
		if IsScratch(path.Base(name)) {
			return true
		}
	}
	return false
}

// predates reports whether a file that the record lacks was probably in the volume's first upload.
func (c *comparison) predates(f *file) bool {
	return c.origin != foldersync.Filled && c.volume.Image != "" && !f.Sent.Version.Exists() &&
		f.local.ModTime.Before(c.volume.Created) && f.local.ChangeTime.Before(c.volume.Created)
}

// examine has the node read the files that its listing does not tell enough about.
func (c *comparison) examine(ctx context.Context) error {
	var request foldersync.Request
	for _, f := range c.sorted {
		if !f.Sent.Version.Exists() || f.edited() && f.Has.Exists() && (!f.untouched() || f.local == nil && c.emptied) {
			request.Examine = append(request.Examine, f.Path)
		}
	}
	if len(request.Examine) == 0 {
		return nil
	}
	response, err := c.ask(ctx, request)
	if err != nil {
		return err
	}
	if len(response.Files) != len(request.Examine) {
		return errors.New("the node has answered for other files; upgrade it")
	}
	c.note(response)
	var doubtful []*file
	for n, name := range request.Examine {
		f := c.files[name]
		f.File, f.Path = response.Files[n], name
		if f.Has != f.version && (!f.untouched() || f.local == nil) {
			doubtful = append(doubtful, f)
		}
	}
	c.stored = c.git.stored(ctx, doubtful)
	return nil
}

// cameFromHere reports whether this machine has sent the content that a file has in the volume.
func (c *comparison) cameFromHere(f *file) bool {
	modified := time.Now()
	if c.origin != foldersync.Filled && f.Blob != "" {
		modified = time.Unix(f.Modified, 0)
	}
	return c.sentFromHere().Has(f.Has, modified)
}

// replaceable reports whether the volume's file has no content that only a service has written.
func (c *comparison) replaceable(f *file) bool {
	// The node refuses to replace a directory that has files.
	return !f.Has.Exists() || f.Kind == foldersync.Directory || f.untouched() || c.stored[f.Path] || c.cameFromHere(f)
}
