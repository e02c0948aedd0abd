package gitcopy

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// A source is the state of a checkout that Send reproduces.
type source struct {
	*snapshot
	branch     string // the full name; empty if HEAD is detached
	head       string // empty before the first commit
	operation  operation
	submodules map[string]*source
	stamp      string // changes with any of the above
}

func readSource(ctx context.Context, dir string) (_ *source, err error) {
	s := &source{head: resolve(ctx, dir, "HEAD"), submodules: make(map[string]*source)}
	s.branch, _ = git(ctx, dir, "symbolic-ref", "--quiet", "HEAD")
	if s.snapshot, err = takeSnapshot(ctx, dir); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.remove()
		}
	}()
	if s.operation, err = readOperation(ctx, dir); err != nil {
		return nil, err
	}
	hash := sha256.New()
	fmt.Fprintln(hash, s.branch, s.head, s.tree, s.index, s.conflicts, s.intents, s.operation.files)
	if err := addUntracked(ctx, tar.NewWriter(hash), s.snapshot); err != nil {
		return nil, err
	}
	names, err := submodules(ctx, dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		sub, err := readSource(ctx, filepath.Join(dir, name))
		if err != nil {
			return nil, fmt.Errorf("submodule %s: %w", name, err)
		}
		s.submodules[name] = sub
		fmt.Fprintln(hash, name, sub.stamp)
	}
	s.stamp = fmt.Sprintf("%x", hash.Sum(nil)[:16])
	return s, nil
}

func (s *source) remove() {
	s.snapshot.remove()
	for _, sub := range s.submodules {
		sub.remove()
	}
}

// An operation is an unfinished merge, rebase, cherry-pick, revert or am.
type operation struct {
	files   map[string]string // its state, by the paths in the git directory; empty if there is none
	commits []string          // that the files name
}

func (o operation) rebasing() bool {
	return o.files["rebase-merge/head-name"]+o.files["rebase-apply/head-name"] != ""
}

var abbreviatedID = lazyregexp.New(`\b[0-9a-f]{4,64}\b`)

func readOperation(ctx context.Context, dir string) (o operation, err error) {
	own, err := gitPath(ctx, dir, "--git-dir")
	if err != nil {
		return o, err
	}
	o.files = make(map[string]string)
	words := make(map[string]bool)
	read := func(names ...string) {
		for _, name := range names {
			err = errors.Join(err, fs.WalkDir(os.DirFS(own), name, func(name string, entry fs.DirEntry, err error) error {
				if errors.Is(err, fs.ErrNotExist) {
					return nil
				}
				if err != nil || !entry.Type().IsRegular() || path.Base(name) == "gpg_sign_opt" { // the guest has no key
					return err
				}
				text, err := os.ReadFile(filepath.Join(own, name))
				o.files[name] = string(text)
				for _, word := range abbreviatedID.FindAllString(string(text), -1) {
					// Only lists of commands abbreviate. In a patch, such a word is data.
					if objectID.MatchString(word) || strings.HasSuffix(name, "todo") {
						words[word] = true
					}
				}
				return err
			}))
		}
	}
	if read("MERGE_HEAD", "CHERRY_PICK_HEAD", "REVERT_HEAD", "sequencer", "rebase-merge", "rebase-apply"); len(o.files) == 0 {
		return o, err
	}
	if read("MERGE_MSG", "MERGE_MODE", "MERGE_AUTOSTASH", "REBASE_HEAD", "ORIG_HEAD"); err != nil {
		return o, err
	}
	types, err := objectTypes(ctx, dir, slices.Collect(maps.Keys(words)))
	for id, kind := range types {
		if kind == "commit" || kind == "tag" {
			o.commits = append(o.commits, id)
		}
	}
	return o, err
}
