package gitcopy

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// detachedBranch is the guest's branch if the host is on none, as in CI.
const detachedBranch = "refs/heads/ccloudvm"

// Send gives the guest the checkout's branches and tags, its index, any unfinished merge or rebase,
// and all files that git does not ignore, and does the same for each submodule. The guest checks
// out what the host's git would commit, so the two agree about what is edited, whatever filters and
// settings the host has. The host's configuration, hooks and stashes stay behind.
func (c *Copy) Send(ctx context.Context, g Guest) error {
	s, err := readSource(ctx, c.Dir)
	if err != nil {
		return err
	}
	defer s.remove()
	return c.send(ctx, g, s, true, "first")
}

// send sends one repository and its submodules. attempt is "first", or "again" to reuse a copy.
func (c *Copy) send(ctx context.Context, g Guest, s *source, top bool, attempt string) error {
	refs, err := git(ctx, c.Dir, "for-each-ref", "--format=update %(refname) %(objectname)", "refs/heads", "refs/tags", "refs/remotes/origin", "refs/rewritten")
	if err != nil {
		return err
	}
	head, objects := cmp.Or(s.branch, s.head), append([]string{s.tree, s.index}, s.operation.commits...)
	if s.branch == "" {
		if objects = append(objects, head); top && !s.operation.rebasing() {
			head = detachedBranch
			for n := 2; strings.Contains(refs, " "+head+" ") || strings.Contains(refs, " "+head+"/"); n++ {
				head = fmt.Sprint(detachedBranch, "-", n)
			}
			refs += fmt.Sprint("\nupdate ", head, " ", s.head)
		}
	}
	var updates []string
	for line := range strings.Lines(strings.TrimSpace(refs)) {
		line = strings.TrimSpace(line)
		updates, objects = append(updates, line), append(objects, line[strings.LastIndex(line, " ")+1:])
	}
	for _, entry := range fields(s.conflicts) {
		if !strings.HasPrefix(entry, "0 ") && !strings.HasPrefix(entry, "160000 ") {
			objects = append(objects, strings.Fields(entry)[1])
		}
	}
	partial := partialRemotes(ctx, c.Dir)
	extra := map[string]string{"refs": lines(updates), "settings": settings(ctx, c.Dir, partial), "conflicts": s.conflicts, "intents": s.intents}
	for name, text := range s.operation.files {
		extra["operation/"+name] = text
	}
	if len(partial) > 0 {
		extra["partial"] = ""
	}
	format := map[int]string{40: "sha1", 64: "sha256"}[len(s.tree)]
	had, err := c.feed(ctx, g, func(w io.Writer) error { return archive(ctx, w, s.snapshot, extra) }, "send.files", format, attempt)
	if err != nil {
		return err
	}
	if objectID.MatchString(had) && len(partial) == 0 && resolve(ctx, c.Dir, had+"^{commit}") != "" {
		objects = append(objects, "^"+had)
	}
	for _, name := range slices.Sorted(maps.Keys(s.submodules)) {
		sub := Copy{Dir: filepath.Join(c.Dir, name), GuestDir: path.Join(c.GuestDir, name)}
		if err := sub.send(ctx, g, s.submodules[name], false, attempt); err != nil {
			return fmt.Errorf("submodule %s: %w", name, err)
		}
	}
	args := []string{head, s.tree, s.stamp}
	if len(s.operation.files) > 0 {
		args = append(args, s.index, "operation")
	} else if s.conflicts+s.intents != "" || s.index != resolve(ctx, c.Dir, "HEAD^{tree}") {
		args = append(args, s.index, "index")
	}
	sent, err := c.feed(ctx, g, func(w io.Writer) error { return s.pack(ctx, w, lines(objects), len(partial) > 0) }, "send.history", args...)
	if err == nil {
		if c.Sent, c.Branch = sent, head; head == s.head {
			c.Branch = ""
		}
	}
	return err
}

// pack writes the objects that revisions reach, as far as a partial clone has them.
func (s *snapshot) pack(ctx context.Context, w io.Writer, revisions string, partial bool) (err error) {
	pack := s.command(ctx, "pack-objects", "--stdout", "--quiet", "--delta-base-offset")
	if partial { // pack-objects cannot walk past a missing tree
		walk := s.command(ctx, "rev-list", "--objects", "--missing=allow-any", "--stdin")
		walk.Stdin = strings.NewReader(revisions)
		if revisions, err = output(walk); err != nil {
			return err
		}
		revisions += "\n"
	} else {
		pack.Args = append(pack.Args, "--revs")
	}
	pack.Stdin, pack.Stdout = strings.NewReader(revisions), w
	return explain(pack.Run(), pack.Stderr)
}

// settings returns the configuration of the guest's repository, as lines of key, tab and value.
func settings(ctx context.Context, dir string, partial []string) string {
	// The guest has the LFS objects of one tree. Other versions of a file are checked out as
	// pointers.
	list := []string{"lfs.skipDownloadErrors\ttrue", "receive.denyCurrentBranch\tupdateInstead", "receive.shallowUpdate\ttrue"}
	sparse, _ := git(ctx, dir, "config", "--type=bool", "--get-regexp", `^core\.sparsecheckout(cone)?$`) // it fails if there are none
	for line := range strings.Lines(sparse) {
		list = append(list, strings.Replace(strings.TrimSpace(line), " ", "\t", 1))
	}
	for _, name := range partial {
		list = append(list, "remote."+name+".promisor\ttrue")
		for _, key := range []string{"remote." + name + ".url", "remote." + name + ".partialCloneFilter"} {
			if value, _ := git(ctx, dir, "config", key); value != "" && !strings.Contains(value, "\n") {
				list = append(list, key+"\t"+credentials.ReplaceAllString(value, "$1$2$3"))
			}
		}
	}
	return lines(list)
}

// credentials matches the parts of a URL that may hold a token. The user name of ssh is none.
var credentials = lazyregexp.New(`(?i)(https?://)[^/]*@|(://[^/:]*):[^/]*(@)|\?.*`)

// feed is inGuest with an input that write produces.
func (c *Copy) feed(ctx context.Context, g Guest, write func(io.Writer) error, function string, args ...string) (string, error) {
	reader, writer := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(writer)
		written <- err
		writer.CloseWithError(err)
	}()
	defer reader.Close()
	out, err := c.inGuest(ctx, g, reader, function, args...)
	select {
	case failure := <-written:
		err = cmp.Or(failure, err)
	default: // the guest has not read all of it
	}
	if err != nil {
		return "", err
	}
	return out, nil
}

// archive writes what a pack cannot hold: the inputs of history in copy-send.sh, some files of
// .git, the snapshot's LFS objects, and the files of untracked repositories.
func archive(ctx context.Context, w io.Writer, s *snapshot, inputs map[string]string) error {
	extra := make(map[string]string)
	for name, text := range inputs {
		extra[".git/ccloudvm/"+name] = text
	}
	for _, name := range []string{"shallow", "info/exclude", "info/sparse-checkout"} {
		file, err := gitPath(ctx, s.dir, "--git-path", name)
		if text, absent := os.ReadFile(file); err == nil && absent == nil {
			extra[".git/"+name] = string(text)
		}
	}
	t := tar.NewWriter(w)
	for name, text := range extra {
		if err := t.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text))}); err != nil {
			return err
		}
		if _, err := io.WriteString(t, text); err != nil {
			return err
		}
	}
	if err := addLargeFiles(ctx, t, s); err != nil {
		return err
	}
	return cmp.Or(addUntracked(ctx, t, s), t.Close())
}

// addUntracked adds the files of the repositories in a checkout that are no submodules.
func addUntracked(ctx context.Context, t *tar.Writer, s *snapshot) error {
	root, err := os.OpenRoot(s.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, dir := range s.untracked {
		if err := addFiles(ctx, t, root, dir); err != nil {
			return err
		}
	}
	return nil
}

// addLargeFiles adds the LFS objects of a snapshot, as far as the host has them.
func addLargeFiles(ctx context.Context, t *tar.Writer, s *snapshot) error {
	store, err := os.OpenRoot(lfsStore(ctx, s.dir))
	if err != nil {
		return nil // the repository does not use LFS
	}
	defer store.Close()
	pointers, _ := output(s.command(ctx, "grep", "--cached", "--no-recurse-submodules", "--no-color", "--no-line-number", "--no-column", "-hIE", "^oid sha256:[0-9a-f]{64}$", "--", lfsFiles)) // it fails if there are none
	for _, pointer := range slices.Compact(slices.Sorted(strings.SplitSeq(pointers, "\n"))) {
		name := lfsObject(strings.TrimPrefix(pointer, "oid sha256:"))
		if info, err := store.Lstat(name); err == nil {
			if err := addFile(t, store, name, ".git/lfs/objects/"+name, info); err != nil {
				return err
			}
		}
	}
	return nil
}

// addFiles adds the files of the checkout at dir, and those of the checkouts in it. It runs none of
// their filters, because the host's git does not either while they are untracked.
func addFiles(ctx context.Context, t *tar.Writer, root *os.Root, dir string) error {
	list, err := git(ctx, filepath.Join(root.Name(), dir), "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return err
	}
	for _, name := range slices.Compact(fields(list)) { // a conflict is listed three times
		name = path.Join(dir, name)
		info, err := root.Lstat(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
			continue // an uncommitted deletion
		}
		if err == nil {
			err = addFile(t, root, name, name, info)
		}
		if _, plain := root.Lstat(path.Join(name, ".git")); err == nil && info.IsDir() && plain == nil {
			err = addFiles(ctx, t, root, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func addFile(t *tar.Writer, root *os.Root, name, target string, info fs.FileInfo) (err error) {
	h := &tar.Header{Name: target, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime()}
	switch info.Mode().Type() {
	case fs.ModeDir:
		h.Typeflag = tar.TypeDir
	case fs.ModeSymlink:
		h.Typeflag = tar.TypeSymlink
		h.Linkname, err = root.Readlink(name)
	case 0:
		h.Size = info.Size()
	default:
		return nil
	}
	if err := cmp.Or(err, t.WriteHeader(h)); err != nil || h.Size == 0 {
		return err
	}
	file, err := root.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err = io.CopyN(t, file, h.Size); errors.Is(err, io.EOF) {
		return fmt.Errorf("%q changed while it was being copied", name)
	}
	return err
}

// MakeLasting keeps the guest from deleting a copy that is in one of its temporary directories. It
// must precede Send.
func (c *Copy) MakeLasting(ctx context.Context, g Guest) error {
	for _, dir := range []string{"/tmp/", "/var/tmp/", "/run/", "/dev/shm/"} {
		if strings.HasPrefix(c.GuestDir, dir) {
			_, err := c.inGuest(ctx, g, nil, "send.make_lasting")
			return err
		}
	}
	return nil
}
