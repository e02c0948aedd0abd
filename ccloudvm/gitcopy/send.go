package gitcopy

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// detachedBranch is the guest's branch if the host is on none, as in CI.
const detachedBranch = "refs/heads/ccloudvm"

// Send gives the guest the checkout's branches and tags, and all files that git does not ignore,
// and does the same for each submodule. The guest checks out what the host's git would commit, so
// the two agree about what is edited, whatever filters and settings the host has. The host's
// configuration, hooks and stashes stay behind.
func (c *Copy) Send(ctx context.Context, g Guest) error { return c.send(ctx, g, true) }

func (c *Copy) send(ctx context.Context, g Guest, top bool) error {
	refs, err := git(ctx, c.Dir, "for-each-ref", "--format=update %(refname) %(objectname)", "refs/heads", "refs/tags", "refs/remotes/origin")
	if err != nil {
		return err
	}
	head, err := git(ctx, c.Dir, "symbolic-ref", "--quiet", "HEAD")
	var tips []string
	if err != nil {
		if head, err = git(ctx, c.Dir, "rev-parse", "HEAD"); err != nil {
			return err
		}
		if tips = append(tips, head); top {
			head = detachedBranch
			for n := 2; strings.Contains(refs, " "+head+" ") || strings.Contains(refs, " "+head+"/"); n++ {
				head = fmt.Sprint(detachedBranch, "-", n)
			}
			refs += fmt.Sprint("\nupdate ", head, " ", tips[0])
		}
	}
	var updates string
	if refs = strings.TrimSpace(refs); refs != "" {
		updates = refs + "\n"
	}
	for line := range strings.Lines(refs) {
		tips = append(tips, strings.TrimSpace(line[strings.LastIndex(line, " "):]))
	}
	format, err := git(ctx, c.Dir, "rev-parse", "--show-object-format")
	if err != nil {
		return err
	}
	s, err := takeSnapshot(ctx, c.Dir)
	if err != nil {
		return err
	}
	defer s.remove()
	if _, err = c.feed(ctx, g, func(w io.Writer) error { return archive(ctx, w, s, updates) }, "files", format); err != nil {
		return err
	}
	names, err := submodules(ctx, c.Dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		sub := Copy{Dir: filepath.Join(c.Dir, name), GuestDir: path.Join(c.GuestDir, name)}
		if err := sub.send(ctx, g, false); err != nil {
			return fmt.Errorf("submodule %s: %w", name, err)
		}
	}
	args := []string{head, s.tree}
	for _, key := range []string{"core.sparseCheckout", "core.sparseCheckoutCone"} {
		if value, err := git(ctx, c.Dir, "config", "--type=bool", key); err == nil {
			args = append(args, key, value)
		}
	}
	c.Sent, err = c.feed(ctx, g, func(w io.Writer) error {
		// The repository is the primary store, so that a partial clone keeps what it downloads.
		pack := command(ctx, c.Dir, "pack-objects", "--revs", "--stdout", "--quiet", "--delta-base-offset")
		pack.Env = append(pack.Env, alternate(s.scratch))
		pack.Stdin, pack.Stdout = strings.NewReader(lines(append(tips, s.tree))), w
		return explain(pack.Run(), pack.Stderr)
	}, "history", args...)
	return err
}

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

// archive writes what a pack cannot hold: the updates of refs, some files of .git, the snapshot's
// LFS objects, and the files of untracked repositories.
func archive(ctx context.Context, w io.Writer, s *snapshot, updates string) error {
	extra := map[string]string{".git/ccloudvm": updates}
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
	return t.Close()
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
			_, err := c.inGuest(ctx, g, nil, "make_lasting")
			return err
		}
	}
	return nil
}
