package gitcopy

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// fields splits the output of a git command with -z.
func fields(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == 0 })
}

// lines joins the input of a git command.
func lines(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return strings.Join(list, "\n") + "\n"
}

// gitPath returns the absolute form of a path that git rev-parse prints.
func gitPath(ctx context.Context, dir string, args ...string) (string, error) {
	file, err := git(ctx, dir, append([]string{"rev-parse"}, args...)...)
	if !filepath.IsAbs(file) {
		file = filepath.Join(dir, file)
	}
	return file, err
}

func isBare(ctx context.Context, dir string) bool {
	inside, _ := git(ctx, dir, "rev-parse", "--is-inside-work-tree")
	return inside == "false"
}

// partialRemotes returns the remotes from which a partial clone downloads what it lacks.
func partialRemotes(ctx context.Context, dir string) (names []string) {
	list, _ := git(ctx, dir, "config", "--get-regexp", `^(remote\..*\.promisor|extensions\.partialclone)$`) // it fails if there are none
	for line := range strings.Lines(list) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case key == "extensions.partialclone":
			names = append(names, value)
		case value != "false":
			names = append(names, strings.TrimSuffix(strings.TrimPrefix(key, "remote."), ".promisor"))
		}
	}
	return names
}

// submodules returns the paths of the submodules that are checked out directly in a checkout.
func submodules(ctx context.Context, dir string) (names []string, err error) {
	list, err := git(ctx, dir, "ls-files", "-z", "--stage")
	for _, entry := range fields(list) {
		if _, name, _ := strings.Cut(entry, "\t"); strings.HasPrefix(entry, "160000 ") && !slices.Contains(names, name) {
			info, absent := os.Lstat(filepath.Join(dir, name))
			if _, hollow := git(ctx, dir, "rev-parse", "--resolve-git-dir", "./"+name+"/.git"); absent == nil && info.IsDir() && hollow == nil {
				names = append(names, name)
			}
		}
	}
	return names, err
}

// checkouts returns the directory of a checkout, and those of its submodules at any depth.
func checkouts(ctx context.Context, top string) ([]string, error) {
	dirs := []string{top}
	for i := 0; i < len(dirs); i++ {
		names, err := submodules(ctx, dirs[i])
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			dirs = append(dirs, filepath.Join(dirs[i], name))
		}
	}
	return dirs, nil
}

// lfsFiles is the pathspec of the files that Git LFS stores.
const lfsFiles = ":(attr:filter=lfs)"

// lfsStore returns the directory of a checkout's LFS objects, which may not exist.
func lfsStore(ctx context.Context, dir string) string {
	storage, err := git(ctx, dir, "config", "lfs.storage")
	if err != nil {
		storage = "lfs"
	}
	if !filepath.IsAbs(storage) {
		common, _ := gitPath(ctx, dir, "--git-common-dir")
		storage = filepath.Join(common, storage)
	}
	return filepath.Join(storage, "objects")
}

// lfsObject returns the path of an object in an LFS store, or "" for a malformed id.
func lfsObject(oid string) string {
	if len(oid) != 64 {
		return ""
	}
	return path.Join(oid[:2], oid[2:4], oid)
}

// UsesLFS reports whether a guest needs git-lfs to have the same files as a checkout.
func UsesLFS(ctx context.Context, top string) bool {
	dirs, _ := checkouts(ctx, top) // Send reports that error
	return slices.ContainsFunc(dirs, func(dir string) bool {
		if _, err := git(ctx, dir, "config", "filter.lfs.clean"); err != nil {
			return false // the host has pointers, too
		}
		files, _ := git(ctx, dir, "ls-files", "--cached", "--others", "--exclude-standard", "--", lfsFiles)
		return files != ""
	})
}

// snapshot is what `git add --all` would stage in a checkout. Its index and its new objects are in
// a temporary directory.
type snapshot struct {
	dir       string
	tree      string
	untracked []string // repositories in the checkout that are no submodules, and are not in tree

	index     string // the tree of the checkout's index, with the work tree's version of each conflict
	conflicts string // the input of `git update-index -z --index-info` that restores the conflicts
	intents   string // the paths of `git add --intent-to-add`, each before a NUL

	scratch string
	env     []string
}

func takeSnapshot(ctx context.Context, dir string) (_ *snapshot, err error) {
	s := &snapshot{dir: dir}
	if s.scratch, err = os.MkdirTemp("", "ccloudvm-copy-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.remove()
		}
	}()
	objects, err := gitPath(ctx, dir, "--git-path", "objects")
	if err != nil {
		return nil, err
	}
	s.env = []string{"GIT_INDEX_FILE=" + s.scratch + "/index", "GIT_OBJECT_DIRECTORY=" + s.scratch, alternate(objects)}
	if err := s.copyIndex(ctx); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := s.readIndex(ctx); err != nil {
		return nil, err
	}
	others, err := git(ctx, dir, "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	var pathspec strings.Builder
	for _, name := range fields(others) {
		if strings.HasSuffix(name, "/") {
			s.untracked = append(s.untracked, name)
			pathspec.WriteString(":(exclude,literal)" + name + "\x00")
		}
	}
	args := []string{"add", "--all", "--pathspec-from-file=-", "--pathspec-file-nul"}
	if sparse, _ := git(ctx, dir, "config", "--type=bool", "core.sparseCheckout"); sparse == "true" {
		args = append(args, "--sparse")
	}
	add := s.command(ctx, args...)
	add.Stdin = strings.NewReader(pathspec.String())
	if _, err := output(add); err != nil {
		return nil, err
	}
	if s.tree, err = output(s.command(ctx, "write-tree", "--missing-ok")); err != nil {
		return nil, err
	}
	return s, nil
}

// readIndex notes what is staged, before the snapshot's index gets the other changes.
func (s *snapshot) readIndex(ctx context.Context) error {
	stages, err := output(s.command(ctx, "ls-files", "-z", "--unmerged"))
	if err != nil {
		return err
	}
	if stages != "" {
		var paths string
		for _, entry := range fields(stages) {
			_, name, _ := strings.Cut(entry, "\t")
			s.conflicts += "0 " + strings.Fields(entry)[1] + "\t" + name + "\x00"
			paths += name + "\x00"
		}
		s.conflicts += stages
		add := s.command(ctx, "update-index", "--add", "--remove", "-z", "--stdin")
		add.Stdin = strings.NewReader(paths)
		if _, err := output(add); err != nil {
			return err
		}
	}
	if s.index, err = output(s.command(ctx, "write-tree", "--missing-ok")); err != nil {
		return err
	}
	s.intents, err = output(s.command(ctx, "diff-index", "--cached", "-z", "--name-only", "--diff-filter=A", s.index))
	return err
}

// alternate returns the variable with which git also reads the objects in a directory.
func alternate(objects string) string {
	return `GIT_ALTERNATE_OBJECT_DIRECTORIES="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(objects) + `"`
}

// copyIndex keeps the time of the index, which tells git whether it can trust the times of files.
func (s *snapshot) copyIndex(ctx context.Context) error {
	index, err := gitPath(ctx, s.dir, "--git-path", "index")
	if err != nil {
		return err
	}
	info, err := os.Stat(index)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(index)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(s.scratch+"/index", content, 0o600), os.Chtimes(s.scratch+"/index", info.ModTime(), info.ModTime()))
}

// command prepares git for the snapshot's index and objects.
func (s *snapshot) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := command(ctx, s.dir, append([]string{"-c", "core.splitIndex=false", "-c", "core.safecrlf=false"}, args...)...)
	cmd.Env = append(cmd.Env, s.env...)
	return cmd
}

func (s *snapshot) remove() { _ = os.RemoveAll(s.scratch) }
