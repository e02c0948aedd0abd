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
	dirs, err := checkouts(ctx, c.Checkout())
	if err != nil {
		return nil, err
	}
	w = slices.Clone(w)
	rewritten := c.Collected != nil && c.Collected.Rewritten
	w = slices.DeleteFunc(w, func(i item) bool { return i.kind == "head" || i.kind == "sent" && !rewritten })
	// The commits of sent items hold the same drafts, without the history that Collect has
	// replaced.
	sent := make(map[string]bool)
	for n, i := range w {
		if i.kind == "sent" {
			sent[i.content] = true
		} else {
			w[n].other = c.Fetched[i.id]
		}
	}
	w = slices.DeleteFunc(w, func(i item) bool { return i.kind != "sent" && i.dir == "." && sent[i.content] })
	for _, find := range []finder{inRefs, inLFSStore, inFiles, inHistory} { // the cheapest first
		for _, dir := range dirs {
			if len(w) == 0 {
				return nil, nil
			}
			found, err := find(ctx, dir, w)
			if err != nil {
				return nil, err
			}
			w = slices.DeleteFunc(w, func(i item) bool { return slices.ContainsFunc(i.ids(), func(id string) bool { return found[id] }) })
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
	if !slices.ContainsFunc(w, item.isDraft) || isBare(ctx, dir) {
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

// objectTypes returns the type of each object that a repository has, by its full id.
func objectTypes(ctx context.Context, dir string, ids []string) (map[string]string, error) {
	if len(partialRemotes(ctx, dir)) > 0 { // git fails on an object that it may not download
		wanted := set(lines(ids))
		all, err := git(ctx, dir, "cat-file", "--batch-all-objects", "--unordered", "--batch-check=%(objectname)")
		if err != nil {
			return nil, err
		}
		ids = slices.DeleteFunc(slices.Clone(ids), objectID.MatchString) // abbreviations stay
		for id := range strings.FieldsSeq(all) {
			if wanted[id] {
				ids = append(ids, id)
			}
		}
	}
	list, err := gitWith(ctx, dir, lines(ids), "cat-file", "--batch-check=%(objectname) %(objecttype)")
	types := make(map[string]string)
	for line := range strings.Lines(list) {
		if id, kind, _ := strings.Cut(strings.TrimSpace(line), " "); kind != "missing" {
			types[id] = kind
		}
	}
	return types, err
}

// inHistory finds objects that a ref, a stash, the index or an unfinished operation reaches. It is
// not enough that an object exists, because git may collect it.
func inHistory(ctx context.Context, dir string, w Work) (map[string]bool, error) {
	ids := make(map[string]bool)
	for _, i := range w {
		for _, id := range i.ids() {
			ids[id] = i.kind != "lfs" || id == i.id
		}
	}
	maps.DeleteFunc(ids, func(_ string, inGit bool) bool { return !inGit })
	types, err := objectTypes(ctx, dir, slices.Collect(maps.Keys(ids)))
	if err != nil {
		return nil, err
	}
	args := []string{"rev-list", "--all", "--stdin"}
	for id := range ids {
		switch kind := types[id]; {
		case kind == "":
			delete(ids, id)
		case kind != "commit" && !slices.Contains(args, "--objects"):
			args = append(args, "--objects", "--indexed-objects", "--no-object-names", "--missing=allow-any")
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	stashes, _ := git(ctx, dir, "rev-list", "--walk-reflogs", "refs/stash", "--") // there may be none
	op, err := readOperation(ctx, dir)
	if err != nil {
		return nil, err
	}
	walk := command(ctx, dir, args...)
	walk.Stdin = strings.NewReader(lines(append(strings.Fields(stashes), op.commits...)))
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
	root, err := os.OpenRoot(c.Checkout())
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
