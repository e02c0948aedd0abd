package edits

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
)

// maxListed bounds the files for which a message gives commands.
const maxListed = 5

// result adds the changes that were made to those of earlier attempts, and explains the others.
func (c *comparison) result(earlier Result) Result {
	r := Result{Written: earlier.Written, Deleted: earlier.Deleted, Fetched: earlier.Fetched, Provisional: c.provisional}
	failed := map[string]bool{}
	for _, refusal := range c.refused {
		if failed[refusal.Path] = true; refusal.Problem == "" {
			r.Unsettled = append(r.Unsettled, refusal.Path)
		} else if !isBelow(path.Dir(refusal.Path), failed) {
			c.unreadable = append(c.unreadable, refusal)
		}
	}
	for _, change := range c.writes {
		if !failed[change.Path] && !c.files[change.Path].isDirectory() {
			r.Written = append(r.Written, change.Path)
		}
	}
	for _, change := range slices.Backward(c.removals) {
		if !failed[change.Path] && change.Expect.Exists() && c.files[change.Path].Kind != foldersync.Directory {
			r.Deleted = append(r.Deleted, change.Path)
		}
	}
	r.Warnings, r.Notes = c.warnings(), c.notes()
	return r
}

func (c *comparison) warnings() []string {
	all := c.explainUnreadable(true)
	var code, others []*file
	for _, f := range c.conflicts {
		if c.matters(f.Path) || f.local == nil || f.isDirectory() {
			code = append(code, f)
		} else {
			others = append(others, f)
		}
	}
	if len(others) == 1 {
		code, others = append(code, others[0]), nil
	}
	for _, f := range code[:min(len(code), 2*maxListed)] {
		all = append(all, c.explainConflict(f))
	}
	if more := len(code) - 2*maxListed; more > 0 {
		all = append(all, fmt.Sprintf("volume %s keeps %d more such files", c.Volume, more))
	}
	if len(others) > 0 { // a build on both sides changes many
		service, _ := c.Target(others[0].Path)
		all = append(all, fmt.Sprintf("%s keeps its own version of %s; to overwrite %s with yours, run `%s`", service, c.some(others), them(others), each(others, c.sendCommand)))
	}
	return all
}

// explainUnreadable names the files that could not be sent: those that matter, or the others.
func (c *comparison) explainUnreadable(matter bool) (all []string) {
	unreadable := slices.DeleteFunc(slices.Clone(c.unreadable), func(r foldersync.Refusal) bool { return matter != (c.matters(r.Path) || r.Path == ".") })
	for _, problem := range unreadable[:min(len(unreadable), maxListed)] {
		all = append(all, fmt.Sprintf("cannot send %s: %s", c.Shown(problem.Path), problem.Problem))
	}
	if more := len(unreadable) - maxListed; more > 0 {
		all = append(all, fmt.Sprintf("cannot send %d more files of %s", more, c.Shown(".")))
	}
	return all
}

func (c *comparison) explainConflict(f *file) string {
	service, target := c.Target(f.Path)
	remedy := "to overwrite it, run `" + c.sendCommand(f) + "`"
	if f.local == nil || f.isDirectory() {
		remedy = "to delete it, run `" + c.deleteCommand("", f) + "`"
	}
	return fmt.Sprintf("%s keeps %s, because it may have written that file; to compare it with yours, run `%s`; %s",
		service, target, c.fetchCommand(f, ".theirs"), remedy)
}

func (c *comparison) notes() (all []string) {
	if c.absent {
		for _, f := range c.files {
			if f.Sent.Tracked {
				return []string{fmt.Sprintf("%s does not exist, so volume %s keeps its files", c.Shown("."), c.Volume)}
			}
		}
	}
	for _, database := range c.keptDatabases[:min(len(c.keptDatabases), maxListed)] {
		service, _ := c.Target(database)
		all = append(all, DatabaseNote(c.Shown(database), service))
	}
	return c.unlessRepeated(slices.Concat(all, c.explainUnreadable(false), c.noteUnsent(), c.noteTheirs(), c.noteLeftOver()))
}

// DatabaseNote says that the edits of a database are not sent.
func DatabaseNote(shown, service string) string {
	return shown + " looks like a database, so " + service + " keeps its own; to overwrite that, stop the service and use `ciao compose cp`"
}

// unlessRepeated drops the notes that the last command has printed, unless the user has edited a
// path again that cannot be sent.
func (c *comparison) unlessRepeated(notes []string) []string {
	if c.Scope == Named || c.Shareable {
		return notes
	}
	key := fmt.Sprintf("noted/%.16x", sha256.Sum256([]byte(c.volume.ID)))
	last, now := string(c.machine.Recall(key)), ""
	var edited []byte
	for _, f := range c.unsent {
		edited = fmt.Append(edited, f.local.ModTime.UnixNano())
	}
	notes = slices.DeleteFunc(notes, func(text string) bool {
		sum := fmt.Sprintf("%.8x\n", sha256.Sum256(append([]byte(text), edited...)))
		now += sum
		return strings.Contains(last, sum) && !c.DryRun
	})
	if now != last && !c.DryRun {
		c.machine.Remember(key, []byte(now))
	}
	return notes
}

// noteTheirs lists the files that a service has written or deleted among the user's code.
func (c *comparison) noteTheirs() (notes []string) {
	var written, deleted []*file
	for _, f := range c.theirs {
		if f.Kind == foldersync.Regular || f.Kind == foldersync.Link {
			written = append(written, f)
		} else {
			deleted = append(deleted, f)
		}
	}
	written = append(written, c.newInVolume(func(f *file) bool {
		return c.Shareable || c.git.listed[path.Dir(f.Path)] == tracked && !c.emptied && !c.ignored[f.Path] && c.databases.Of(f.Path, true) == ""
	})...)
	slices.SortFunc(written, func(a, b *file) int { return cmp.Compare(a.Path, b.Path) })
	written = slices.Compact(written)
	if len(written) > 0 {
		service, _ := c.Target(written[0].Path)
		notes = append(notes, fmt.Sprintf("%s has written %s in its volume, but not on this machine; to fetch %s, run `%s`", service, c.some(written),
			them(written), each(written, func(f *file) string { return c.fetchCommand(f, "") })))
	}
	if len(deleted) > 0 {
		service, _ := c.Target(deleted[0].Path)
		notes = append(notes, fmt.Sprintf("%s has deleted %s in its volume; delete yours too, or to send %s again, run `%s`",
			service, c.some(deleted), them(deleted), each(deleted, c.sendCommand)))
	}
	return notes
}

func (c *comparison) noteLeftOver() []string {
	if len(c.leftOver) == 0 {
		return nil
	}
	if c.emptied { // its disk may be missing, so no command is advised
		return []string{fmt.Sprintf("%s is empty, so volume %s keeps its files", c.Shown("."), c.Volume)}
	}
	service, _ := c.Target(c.leftOver[0].Path)
	return []string{fmt.Sprintf("%s keeps %s, which this machine no longer has and git cannot restore; to delete %s, run `%s`",
		service, c.some(c.leftOver), them(c.leftOver), c.deleteCommand("", c.leftOver[:min(len(c.leftOver), maxListed)]...))}
}

// unsent is a new path of the user's that is left out as a whole.
type unsent struct {
	*file
	why obstacle
}

type obstacle int

const (
	servicesOwn obstacle = iota
	huge
)

func (c *comparison) noteUnsent() (notes []string) {
	for _, f := range c.unsent[:min(len(c.unsent), maxListed)] {
		service, _ := c.Target(f.Path)
		own := fmt.Sprintf("%s is not sent, because %s has created its own; ", c.Shown(f.Path), service)
		switch {
		case f.why == huge:
			notes = append(notes, fmt.Sprintf("%s is not sent to %s, because it has more than %d GiB or too many files; `ciao compose watch` sends it",
				c.Shown(f.Path), service, maxNewBytes>>30))
		case buildOutput.MatchString(path.Base(f.Path) + "/"):
			notes = append(notes, own+"to delete that and use yours, run `"+c.deleteCommand("-r ", f.file)+"`")
		default: // it may have the only copy of data
			notes = append(notes, own+"to add your files, which replace those of the same names, run `"+c.sendCommand(f.file)+"`")
		}
	}
	return notes
}

// some names the first of some files.
func (c *comparison) some(files []*file) string {
	var names []string
	for _, f := range files[:min(len(files), maxListed)] {
		names = append(names, c.Shown(f.Path))
	}
	if more := len(files) - maxListed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}

// them refers to the files for which a message gives commands.
func them(files []*file) string {
	switch {
	case len(files) == 1:
		return "it"
	case len(files) > maxListed:
		return fmt.Sprint("the first ", maxListed)
	}
	return "them"
}

func each(files []*file, command func(*file) string) string {
	var commands []string
	for _, f := range files[:min(len(files), maxListed)] {
		commands = append(commands, command(f))
	}
	return strings.Join(commands, " && ")
}

// Shown returns the local path of a file, as the Compose file would have it.
func (f *Folder) Shown(name string) string {
	shown := path.Join(filepath.ToSlash(f.Source), name)
	if shown != "." && filepath.IsLocal(shown) {
		return "./" + shown
	}
	return shown
}
