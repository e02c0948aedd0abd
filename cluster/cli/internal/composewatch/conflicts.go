package composewatch

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// The volume of a mounted folder may have a service's only data. Before the watch replaces or
// deletes a file there, it reads the file, and checks that it came from the user.

const readTimeout = 2 * time.Minute // of one request

// remoteFile describes a path in a container.
type remoteFile struct {
	*tar.Header
	version supply.Version
}

// sentTo returns the record of the volume that the rule's folder is copied to.
func (t transfer) sentTo(ctx context.Context) (*supply.Sent, error) {
	if t.sent == nil {
		name, _, _ := strings.Cut(t.Mounts[t.Target], "/")
		v, err := t.project.Client.Volume(ctx, name)
		if err != nil {
			return nil, err
		}
		t.sent = supply.SentTo(t.files.Machine, v)
	}
	t.sent.Reread()
	return t.sent, nil
}

// withoutConflicts returns the sorted names whose edits destroy nothing that a service has written.
func (t transfer) withoutConflicts(ctx context.Context, names []string) []string {
	if !t.Mounted || len(names) == 0 {
		return names
	}
	sent, err := t.sentTo(ctx)
	if err != nil {
		t.settle(ctx, "compare", names, err)
		return nil
	}
	files := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		e := t.edits[name]
		return !e.file || e.deleted && t.instance.State != cluster.Active // that deletion waits anyway
	})
	var kept []string
	withheld, replaced := map[string]bool{}, map[string]bool{}
	for batch := range t.batches(files) {
		found, complete := t.readAll(ctx, batch)
		for _, name := range batch {
			// Below a link that becomes a directory, it would read a file of the link's target.
			if isBelow(name, replaced) && !t.edits[name].deleted {
				continue
			}
			file, err := found[t.remote(name)], error(nil)
			if file == nil && !complete {
				file, err = t.readOne(ctx, name)
			}
			switch {
			case client.Temporary(err) || err != nil && ctx.Err() != nil:
				t.settle(ctx, "compare", []string{name}, err)
				return nil
			case err != nil:
				t.settle(ctx, "compare", []string{name}, err)
			case file == nil || file.Typeflag == tar.TypeDir:
				continue
			case sent.Has(file.version, file.ModTime):
				replaced[name] = t.edits[name].directory && !t.edits[name].deleted
				continue
			case t.hasVersion(name, file.version): // the user has fetched it, and it stays the service's
				t.done(name)
			default:
				kept = append(kept, name)
			}
			withheld[name] = true
		}
	}
	t.keep(kept)
	return slices.DeleteFunc(names, func(name string) bool {
		if isBelow(name, withheld) { // a local directory, but still a file or link in the container
			t.done(name)
			return true
		}
		return withheld[name]
	})
}

// isBelow reports whether a parent of a name is in a set.
func isBelow(name string, set map[string]bool) bool {
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
		if set[parent] {
			return true
		}
	}
	return false
}

// keep drops the edits of files that a service may have written, and says how to force them.
func (t transfer) keep(names []string) {
	const maxListed = 10
	for n, name := range names {
		if t.done(name); n >= maxListed {
			continue
		}
		remedy := fmt.Sprintf("to overwrite it, run `ciao compose cp %s %s`", supply.Quoted(t.local(name)), supply.Quoted(t.Service+":"+path.Dir(t.remote(name))))
		if t.edits[name].deleted || isDirectory(t.local(name)) {
			remedy = fmt.Sprintf("to delete it, run `ciao compose exec %s rm %s`", t.Service, supply.Quoted(t.remote(name)))
		}
		t.fail("%s keeps %s, because it may have written that file; %s", t.Service, t.remote(name), remedy)
	}
	if len(names) > maxListed {
		t.warn("%s keeps %d more such files in %s", t.Service, len(names)-maxListed, t.Target)
	}
}

func (r *rule) hasVersion(name string, v supply.Version) bool {
	versions, err := r.pack(io.Discard, "/", []string{name})
	return err == nil && versions[0] == v
}

// readAll reads many files in one request, if the container runs and has a suitable tar. If
// complete is set, the files that it does not return do not exist.
func (t transfer) readAll(ctx context.Context, names []string) (found map[string]*remoteFile, complete bool) {
	command := []string{"tar", "-c", "-f", "-", "--no-recursion"}
	for _, name := range names {
		// GNU tar interprets backslashes, and a newline could forge a message.
		if file := t.remote(name); utf8.ValidString(file) && !strings.ContainsAny(file, "\\\n") {
			command = append(command, file)
		}
	}
	if t.instance.State != cluster.Active || len(names) == 1 { // one file is not worth an exec
		return nil, false
	}
	var messages head
	found = map[string]*remoteFile{}
	err := readArchive(ctx, func(ctx context.Context, w io.Writer) error {
		_, err := t.project.Client.Exec(ctx, t.instance.ID, client.Execution{Command: command, Environment: []string{"LC_ALL=C"}, Output: w, Errors: &messages})
		return err
	}, func(file *remoteFile) bool {
		if file.Typeflag != tar.TypeLink { // a hard link's entry has no content
			found[path.Join("/", file.Name)] = file
		}
		return len(found) < len(names)
	})
	absent := bytes.Count(messages, []byte(": No such file or directory\n"))
	// The loader uses the same words for a missing library, so the message must name a file.
	return found, err == nil && len(found)+absent == len(names) && bytes.Contains(messages, []byte("tar: "+t.Target))
}

// readOne needs no program in the container. It returns nil if the file does not exist.
func (t transfer) readOne(ctx context.Context, name string) (found *remoteFile, err error) {
	err = readArchive(ctx, func(ctx context.Context, w io.Writer) error {
		return t.project.Client.CopyFrom(ctx, t.instance.ID, client.Copy{Path: t.remote(name)}, w)
	}, func(file *remoteFile) bool {
		found = file
		return false
	})
	// A missing container is an error of the same class.
	if errors.Is(err, cluster.ErrNotFound) && strings.Contains(err.Error(), "no such file or directory") {
		return nil, nil
	}
	return found, err
}

// readArchive visits the entries of the archive that fetch writes, until visit returns false.
func readArchive(ctx context.Context, fetch func(context.Context, io.Writer) error, visit func(*remoteFile) bool) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	r, w := io.Pipe()
	fetched := make(chan struct{})
	go func() {
		defer close(fetched)
		err := fetch(ctx, w)
		if ctx.Err() == context.DeadlineExceeded { // repeating it would delay all other edits again
			err = errors.New("reading it takes too long; `ciao compose cp` overwrites it without comparing")
		}
		w.CloseWithError(err)
	}()
	defer func() {
		cancel()
		r.Close()
		<-fetched
	}()
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if err != nil {
			_, failure := io.Copy(io.Discard, r) // messages may follow the end of the archive
			if err == io.EOF {
				return failure
			}
			return cmp.Or(failure, err)
		}
		content, version := supply.HashFile(h)
		if _, err := io.Copy(content, archive); err != nil || !visit(&remoteFile{h, version()}) {
			return err
		}
	}
}
