package gitcopy

import (
	"bufio"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// lacking returns the work that the host does not have, in its checkout or in any submodule.
func (c *Copy) lacking(ctx context.Context, w Work) (Work, error) {
	dirs, err := checkouts(ctx, c.Dir)
	if err != nil {
		return nil, err
	}
	w = slices.Clone(w)
	for _, find := range []finder{inRefs, inLFSStore, inFiles, inHistory} { // the cheapest first
		for _, dir := range dirs {
			if len(w) == 0 {
				return nil, nil
			}
			found, err := find(ctx, dir, w)
			if err != nil {
				return nil, err
			}
			w = slices.DeleteFunc(w, func(i item) bool { return found[i.id] || i.content != "" && found[i.content] })
		}
	}
	return c.unlikeFiles(ctx, w)
}

// A finder returns ids that a checkout has. It need not look for others than those of the work.
type finder func(ctx context.Context, dir string, w Work) (map[string]bool, error)

func set(list string) map[string]bool {
	ids := make(map[string]bool)
	for id := range strings.FieldsSeq(list) {
		ids[id] = true
	}
	return ids
}

func inRefs(ctx context.Context, dir string, _ Work) (map[string]bool, error) {
	tips, err := git(ctx, dir, "for-each-ref", "--format=%(objectname)")
	return set(tips), err
}

func inLFSStore(ctx context.Context, dir string, w Work) (map[string]bool, error) {
	store, found := lfsStore(ctx, dir), make(map[string]bool)
	for _, i := range w {
		if i.kind == "lfs" {
			info, err := os.Stat(filepath.Join(store, lfsObject(i.content)))
			found[i.content] = err == nil && info.Mode().IsRegular()
		}
	}
	return found, nil
}

// inFiles finds the content of the files that git does not ignore.
func inFiles(ctx context.Context, dir string, w Work) (map[string]bool, error) {
	if !slices.ContainsFunc(w, item.isDraft) {
		return nil, nil
	}
	s, err := takeSnapshot(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer s.remove()
	list, err := output(s.command(ctx, "ls-files", "-z", "--stage"))
	found := make(map[string]bool)
	for _, entry := range fields(list) {
		found[strings.SplitN(entry, " ", 3)[1]] = true
	}
	return found, err
}

// inHistory finds objects that a ref, a stash or the index reaches. It is not enough that an object
// exists, because git may collect it.
func inHistory(ctx context.Context, dir string, w Work) (map[string]bool, error) {
	ids := make(map[string]bool)
	for _, i := range w {
		if ids[i.id] = true; i.isDraft() {
			ids[i.content] = true
		}
	}
	check := command(ctx, dir, "cat-file", "--batch-check=%(objectname) %(objecttype)")
	check.Stdin, check.Env = strings.NewReader(lines(slices.Collect(maps.Keys(ids)))), append(check.Env, "GIT_NO_LAZY_FETCH=1")
	types, err := output(check)
	if err != nil {
		return nil, err
	}
	args := []string{"rev-list", "--all", "--stdin"}
	for line := range strings.Lines(types) {
		switch id, kind, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case kind == "missing":
			delete(ids, id)
		case kind != "commit" && !slices.Contains(args, "--objects"):
			args = append(args, "--objects", "--indexed-objects", "--no-object-names", "--missing=allow-any")
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	stashes, _ := git(ctx, dir, "rev-list", "--walk-reflogs", "refs/stash", "--") // there may be none
	walk := command(ctx, dir, args...)
	walk.Stdin = strings.NewReader(lines(strings.Fields(stashes)))
	out, err := walk.StdoutPipe()
	if err == nil {
		err = walk.Start()
	}
	if err != nil {
		return nil, err
	}
	found := make(map[string]bool)
	for scanner := bufio.NewScanner(out); len(found) < len(ids) && scanner.Scan(); {
		if id := scanner.Text(); ids[id] {
			found[id] = true
		}
	}
	out.Close() // which ends a walk that has found everything
	if err := walk.Wait(); len(found) < len(ids) {
		return found, explain(err, walk.Stderr)
	}
	return found, nil
}

// unlikeFiles drops the drafts whose bytes the host has at the same path. That covers files that
// were sent without git's conversions: those of untracked repositories, and all in older copies.
func (c *Copy) unlikeFiles(ctx context.Context, w Work) (Work, error) {
	root, err := os.OpenRoot(c.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	w = slices.DeleteFunc(w, func(i item) bool {
		return ctx.Err() == nil && i.isDraft() && hasBlob(root, path.Join(i.dir, i.name), i.content)
	})
	return w, context.Cause(ctx)
}

// hasBlob reports whether a file or a symbolic link has the content with a git id.
func hasBlob(root *os.Root, name, id string) bool {
	info, err := root.Lstat(name)
	if err != nil {
		return false
	}
	hash := sha1.New()
	if len(id) == 2*sha256.Size {
		hash = sha256.New()
	}
	fmt.Fprintf(hash, "blob %d\x00", info.Size())
	switch info.Mode().Type() {
	case fs.ModeSymlink:
		target, _ := root.Readlink(name) // after an error the hash differs
		io.WriteString(hash, target)
	case 0:
		if file, err := root.Open(name); err == nil {
			defer file.Close()
			_, _ = io.Copy(hash, file)
		}
	}
	return hex.EncodeToString(hash.Sum(nil)) == id
}
