package composewatch

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/client/localcopy"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/edits"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// Bounds of the paths in one command.
const (
	maxArguments     = 200
	maxArgumentBytes = 12 << 10
)

// transfer sends one rule's backlog to one container.
type transfer struct {
	*Session
	*rule
	*backlog
	instance api.Instance
}

// hasCopies reports whether the backlog has an edit that needs neither rm nor chmod.
func (t transfer) hasCopies() bool {
	for name := range t.names {
		e := t.edits[name]
		_, shared := t.mountOf(name)
		removes := e.deleted || e.file && e.directory || t.belowRetyped(name)
		onlyMode := shared != "" && e.content < e.round && t.stored[shared] >= e.content
		if !removes && !onlyMode {
			return true
		}
	}
	return false
}

// belowRetyped reports whether a parent of a name may still be a file in the container.
func (t transfer) belowRetyped(name string) bool {
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
		if t.names[parent] && t.edits[parent].file {
			return true
		}
	}
	return false
}

// sync deletes and copies files. What can be tried again stays in the backlog.
func (t transfer) sync(ctx context.Context) {
	var edited, removed, deleted, retyped, modes []string
	copied := map[string][]string{} // by mount point, because the root may be read-only
	for _, name := range slices.Sorted(maps.Keys(t.names)) {
		point, shared := t.mountOf(name)
		switch e := t.edits[name]; {
		case shared != "" && len(point) > len(t.remote(".")):
			delete(t.names, name)
			t.warnOnce("%s keeps the data of its volume at %s; to send edits there, add a rule with that target", t.Service, point)
		case t.stored[shared] >= e.round: // through another container
			delete(t.names, name)
			t.received = true
		case shared != "" && t.databaseOf(name) != "":
			delete(t.names, name)
			t.warnOnce("%s", edits.DatabaseNote(t.local(t.databaseOf(name)), t.Service))
		case shared != "" && t.stored[shared] >= e.content: // the service may have newer content
			modes = append(modes, name)
		case e.deleted && !utf8.ValidString(name):
			t.settle(ctx, "delete", []string{name}, fmt.Errorf("the name is not UTF-8; delete it with `ciao compose exec %s sh`", t.Service))
		default:
			edited = append(edited, name)
		}
	}
	for _, name := range edited {
		point, _ := t.mountOf(name)
		switch e := t.edits[name]; {
		case e.deleted:
			removed, deleted = append(removed, name), append(deleted, name)
		case e.file && e.directory:
			removed, retyped = append(removed, name), append(retyped, name)
		default:
			copied[point] = append(copied[point], name)
		}
	}
	if len(removed) > 0 {
		err := t.remove(ctx, removed)
		if err == nil { // directories may have stayed, so only files are reported
			deleted = slices.DeleteFunc(deleted, func(name string) bool {
				t.done(name)
				return !t.edits[name].file
			})
		}
		if t.settle(ctx, "delete", deleted, err); err != nil && len(retyped) > 0 {
			for point := range copied { // the files below these are compared again in the next round
				copied[point] = slices.DeleteFunc(copied[point], t.belowRetyped)
			}
			t.settle(ctx, "copy", retyped, err)
			retyped = nil
		}
	}
	for _, name := range retyped { // one by one, because the container's own files may be in the way
		point, _ := t.mountOf(name)
		t.copy(ctx, point, []string{name})
	}
	for point, names := range copied {
		t.copy(ctx, point, names)
	}
	t.chmod(ctx, modes)
}

func (t transfer) chmod(ctx context.Context, names []string) {
	byMode := map[int64][]string{}
	for _, name := range names {
		if h, err := supply.Header(machine.Local(), t.local(name), false); err == nil {
			byMode[h.Mode&0o777] = append(byMode[h.Mode&0o777], name)
		}
	}
	for mode, names := range byMode {
		t.settle(ctx, "set the mode of", names, t.runOn(ctx, names, true, "chmod", fmt.Sprintf("%o", mode)))
	}
}

// settle reports the result for some files, and updates the backlog.
func (t transfer) settle(ctx context.Context, verb string, names []string, err error) {
	if len(names) == 0 || err != nil && ctx.Err() == context.Canceled {
		return
	}
	t.settling.Lock()
	defer t.settling.Unlock()
	what := t.remote(names[0])
	if len(names) > 1 {
		what += fmt.Sprintf(" and %d more", len(names)-1)
	}
	switch {
	case client.Temporary(err):
		t.warnOnce("%s: waiting to %s %s: %v", t.instance.Name, verb, what, err)
		return
	case err != nil:
		t.warn("%s: cannot %s %s: %v", t.instance.Name, verb, what, err)
	default:
		t.received = true
		t.say(t.instance.Name, strings.NewReplacer("copy", "copied", "delete", "deleted").Replace(verb)+" "+what)
	}
	for _, name := range names {
		if delete(t.names, name); err == nil {
			t.done(name)
		}
	}
}

// done removes an edit from the backlog, also for the other containers that share its volume.
func (t transfer) done(name string) {
	delete(t.names, name)
	if _, shared := t.mountOf(name); shared != "" {
		t.stored[shared] = t.edits[name].round
	}
}

// remove deletes sorted names. It never recurses, so a directory stays if the container has files
// of its own in it.
func (t transfer) remove(ctx context.Context, names []string) error {
	if t.instance.State != cluster.Active {
		return t.notRunning()
	}
	var either, files, directories []string
	for _, name := range names {
		e := t.edits[name]
		if e.directory {
			directories = append(directories, name)
		}
		if e.directory && e.file {
			either = append(either, name)
		} else if e.file {
			files = append(files, name)
		}
	}
	slices.Reverse(directories)
	// These go first: if one is a link in the container, rm must not reach files through it.
	if err := t.runOn(ctx, either, false, "rm", "-f"); err != nil {
		return err
	}
	if err := t.runOn(ctx, files, true, "rm", "-f"); err != nil {
		return err
	}
	return t.runOn(ctx, directories, false, "rmdir")
}

// notRunning is the error of a command that waits until the container runs.
func (t transfer) notRunning() error {
	remedy := "if the file keeps it from starting, save a harmless version first"
	if _, shared := t.mountOf("."); shared == "" {
		remedy = "it keeps the file until then, or until you run `ciao compose up --build --force-recreate " + t.Service + "`"
	}
	return fmt.Errorf("%w: that needs a running container; %s", cluster.ErrConflict, remedy)
}

// batches splits names into groups that fit into one command.
func (r *rule) batches(names []string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		for len(names) > 0 {
			count := 0
			for size := 0; count < min(len(names), maxArguments) && size < maxArgumentBytes; count++ {
				size += len(r.remote(names[count]))
			}
			if !yield(names[:count]) {
				return
			}
			names = names[count:]
		}
	}
}

// runOn runs a command on files of the container, without a shell. Unless strict is set, it ignores
// the files on which the command fails.
func (t transfer) runOn(ctx context.Context, names []string, strict bool, command ...string) (failure error) {
	names, failure = t.outsideGrants(ctx, names)
	for batch := range t.batches(names) {
		words := slices.Clone(command)
		for _, name := range batch {
			words = append(words, t.remote(name))
		}
		var complaint head
		e := client.Execution{Command: words, Output: io.Discard, Errors: &complaint}
		code, err := t.project.Client.Exec(ctx, t.instance.ID, e)
		if err == nil && code == 1 { // the service's user often may not change its own code
			e.User, complaint = "0", nil
			code, err = t.project.Client.Exec(ctx, t.instance.ID, e)
		}
		switch {
		case code == 126 || code == 127:
			return fmt.Errorf("its image has no %s; add that program, or use a mount or the action rebuild", command[0])
		case errors.Is(err, cluster.ErrConflict): // it has exited meanwhile
			return t.notRunning()
		case err != nil:
			return err
		case code > 128:
			return fmt.Errorf("%w: %s was killed", cluster.ErrConflict, command[0])
		case code != 0 && strict:
			line, _, _ := strings.Cut(string(complaint), "\n")
			failure = fmt.Errorf("%s exited with %d: %.200s", command[0], code, line)
		}
	}
	return failure
}

// head keeps the first 64 KiB of a command's output.
type head []byte

func (h *head) Write(data []byte) (int, error) {
	*h = append(*h, data[:min(len(data), 64<<10-len(*h))]...)
	return len(data), nil
}

func (t transfer) copy(ctx context.Context, point string, names []string) {
	names = slices.DeleteFunc(names, func(name string) bool {
		_, content, err := t.open(name)
		if content != nil {
			content.Close()
		}
		if edits.IsGone(err) { // the next scan records that
			return true
		}
		if err != nil {
			t.settle(ctx, "copy", []string{name}, err)
		}
		return err != nil
	})
	if len(names) == 0 {
		return
	}
	err := localcopy.Send(ctx, t.project.Client, func(w io.Writer) error { return t.pack(w, point, names) }, t.instance.ID, client.Copy{Path: point, Extract: true})
	switch cluster.CauseOf(err) {
	case cluster.CauseInTheWay:
		err = fmt.Errorf("a directory or file of the service is in the way; move it with `ciao compose exec %s mv`, and save again", t.Service)
	case cluster.CauseReadOnly:
		err = errors.New("its file system is read-only; mount a writable folder there, or use the action rebuild")
	}
	t.settle(ctx, "copy", names, err)
}

// open returns the header of a path, and the content if it is a regular file.
func (r *rule) open(name string) (h *tar.Header, content *os.File, err error) {
	if h, err = supply.Header(machine.Local(), r.local(name), false); err == nil && h.Typeflag == tar.TypeReg {
		content, err = os.OpenFile(r.local(name), os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a pipe by now
	}
	return h, content, err
}

// pack writes an archive that is to be extracted at a directory of the container.
func (r *rule) pack(w io.Writer, directory string, names []string) error {
	buffered := bufio.NewWriterSize(w, 32<<10)
	archive := tar.NewWriter(buffered)
	for _, name := range names {
		err := r.packFile(archive, directory, name)
		if err == io.EOF || edits.IsGone(err) {
			return fmt.Errorf("%w: %s changed while it was read", cluster.ErrConflict, r.local(name))
		}
		if err != nil {
			return err
		}
	}
	return cmp.Or(archive.Close(), buffered.Flush())
}

func (r *rule) packFile(archive *tar.Writer, directory, name string) error {
	h, content, err := r.open(name)
	if err != nil {
		return err
	}
	if content != nil {
		defer content.Close()
	}
	h.Name = "./" + strings.TrimPrefix(r.remote(name)[len(directory):], "/")
	if err = archive.WriteHeader(h); err == nil && content != nil {
		_, err = io.CopyN(archive, content, h.Size)
	}
	return err
}
