package gitcopy

import (
	"cmp"
	"context"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func isAncestor(ctx context.Context, dir, ancestor, commit string) bool {
	_, err := git(ctx, dir, "merge-base", "--is-ancestor", ancestor, commit)
	return err == nil
}

func emptyTree(ctx context.Context, dir string) string {
	id, _ := git(ctx, dir, "hash-object", "-t", "tree", os.DevNull)
	return id
}

// commitTree makes a commit with the date of its newest parent, so that the same call gives the
// same id.
func commitTree(ctx context.Context, dir, message, tree string, parents ...string) (string, error) {
	newest, err := git(ctx, dir, append([]string{"rev-list", "--no-walk", "--max-count=1", "--timestamp"}, parents...)...)
	if err != nil {
		return "", err
	}
	date, _, _ := strings.Cut(newest, " ")
	cmd := command(ctx, dir, "commit-tree", "--no-gpg-sign", "-m", message, tree)
	for _, parent := range parents {
		cmd.Args = append(cmd.Args, "-p", parent)
	}
	for _, role := range []string{"GIT_AUTHOR_", "GIT_COMMITTER_"} {
		cmd.Env = append(cmd.Env, role+"NAME=ccloudvm", role+"EMAIL=ccloudvm@localhost", role+"DATE=@"+date+" +0000")
	}
	return output(cmd)
}

// editTree returns a tree after `git update-index -z` with an input and more arguments.
func editTree(ctx context.Context, dir, tree, input string, args ...string) (id string, err error) {
	scratch, err := os.MkdirTemp("", "ccloudvm-merge-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(scratch)
	for _, step := range [][]string{{"read-tree", tree}, append([]string{"update-index", "-z"}, args...), {"write-tree", "--missing-ok"}} {
		cmd := command(ctx, dir, append([]string{"-c", "core.splitIndex=false", "-c", "core.sparseCheckout=false"}, step...)...)
		cmd.Env, cmd.Stdin = append(cmd.Env, "GIT_INDEX_FILE="+scratch+"/index"), strings.NewReader(input)
		if id, err = output(cmd); err != nil {
			break
		}
	}
	return id, err
}

// mergeTrees returns the tree of a clean merge of two commits, or else the paths with conflicts.
// Both are empty if git cannot tell, as before version 2.38.
func mergeTrees(ctx context.Context, dir, ours, theirs string) (tree string, conflicts []string) {
	out, err := git(ctx, dir, "merge-tree", "--write-tree", "--allow-unrelated-histories", "-z", "--name-only", "--no-messages", ours, theirs)
	switch list := fields(out); {
	case len(list) == 0:
		return "", nil
	case err != nil:
		return "", list[1:]
	default:
		return list[0], nil
	}
}

// mergeFrom is mergeTrees for three trees, of which the first is the base. parent is any commit.
func mergeFrom(ctx context.Context, dir, parent, base, ours, theirs string) (tree string, conflicts []string) {
	// After an error, the ids are empty and the merge fails.
	base, _ = commitTree(ctx, dir, "base", base+"^{tree}", parent)
	ours, _ = commitTree(ctx, dir, "ours", ours+"^{tree}", base)
	theirs, _ = commitTree(ctx, dir, "theirs", theirs+"^{tree}", base)
	return mergeTrees(ctx, dir, ours, theirs)
}

// A merge is what it takes to bring a commit into a checkout.
type merge struct {
	tip    string // the commit, or its merge with HEAD if git merge would not get that far
	merged bool   // a merge would change nothing
	into   string // the branch to merge into, unless it is checked out
	before [][]string
	flags  []string
	after  [][]string
}

// line returns the shell's commands for the branch that has the tip.
func (m merge) line(branch string) string {
	if m.merged {
		return ""
	}
	var commands []string
	for _, words := range slices.Concat(m.before, [][]string{slices.Concat([]string{"git", "merge", "--no-edit"}, m.flags, []string{branch})}, m.after) {
		commands = append(commands, guest.Quote(words...))
	}
	return strings.Join(commands, " && ")
}

// planMerge plans the merge of the collected work into the branch from which the copy was made. If
// the user has merged it into another branch, that counts too.
func (c *Copy) planMerge(ctx context.Context, h harvest) merge {
	dir, commit := c.Checkout(), c.Collected.Commit
	current, _ := git(ctx, dir, "symbolic-ref", "--quiet", "HEAD")
	if c.Branch == "" || current == "" || current == c.Branch || resolve(ctx, dir, c.Branch) == "" ||
		current != "refs/heads/"+c.Collected.Branch && isAncestor(ctx, dir, commit, "HEAD") {
		return planMerge(ctx, dir, commit, h)
	}
	into := strings.TrimPrefix(c.Branch, "refs/heads/")
	return merge{tip: commit, into: into, merged: isAncestor(ctx, dir, commit, c.Branch), before: [][]string{{"git", "switch", into}}}
}

// planMerge finds the commands that merge a commit and lose nothing of the user's. It changes no
// ref, index or file. If git cannot predict the merge, the plan is a plain one, which git may
// refuse.
func planMerge(ctx context.Context, dir, commit string, h harvest) merge {
	m, head := merge{tip: commit}, resolve(ctx, dir, "HEAD")
	if m.merged = head != "" && isAncestor(ctx, dir, commit, head); m.merged {
		return m
	}
	if setting, _ := git(ctx, dir, "config", "merge.ff"); setting != "" {
		m.flags = append(m.flags, "--ff")
	}
	list, _ := git(ctx, dir, "status", "--porcelain", "-z", "--no-renames", "--untracked-files=no", "--ignore-submodules=dirty")
	status, staged := make(map[string]string), false
	for _, entry := range fields(list) {
		status[entry[3:]], staged = entry[:2], staged || entry[0] != ' ' || entry[1] == 'A'
		if _, err := os.Lstat(path.Join(dir, entry[3:])); err == nil && entry[0] == 'D' {
			status[entry[3:]] = "D?" // as after git rm --cached
		}
	}
	op, _ := readOperation(ctx, dir)
	busy := len(op.files) > 0 || isBare(ctx, dir)
	from, to, certain := cmp.Or(head, emptyTree(ctx, dir)), commit, true
	if head != "" && !isAncestor(ctx, dir, head, commit) {
		base, _ := git(ctx, dir, "merge-base", head, commit)
		tree, conflicts := mergeTrees(ctx, dir, head, commit)
		if len(conflicts) > 0 {
			tree = settle(ctx, dir, cmp.Or(base, emptyTree(ctx, dir)), head, commit, conflicts, h)
		}
		if m.merged = tree == resolve(ctx, dir, head+"^{tree}"); m.merged {
			return m
		}
		if to = tree; tree == "" {
			from, to, certain = cmp.Or(base, emptyTree(ctx, dir)), commit, false
		} else if !busy && (len(conflicts) > 0 || staged) { // only a fast-forward leaves staged changes alone
			tip, _ := commitTree(ctx, dir, "Merge the guest's work", tree, head, commit)
			m.tip = cmp.Or(tip, commit)
		}
		if base == "" && m.tip == commit {
			m.flags = append(m.flags, "--allow-unrelated-histories")
		}
	}
	if busy {
		return m
	}
	edited, untracked := inTheWay(ctx, dir, from, to, status)
	if head == "" { // git stash needs a commit
		for _, name := range append(edited, untracked...) {
			m.before = append(m.before, []string{"git", "rm", "-qrf", "--cached", "--ignore-unmatch", "--", pathspec(name)},
				[]string{"mv", "-T", "--backup=numbered", path.Join(dir, name), path.Join(dir, name) + ".orig"})
		}
		return m
	}
	aside := edited // the files whose edits cannot be applied again after the merge
	if certain && len(edited) > 0 {
		mine, _ := editTree(ctx, dir, head, strings.Join(edited, "\x00")+"\x00", "--add", "--remove", "--stdin")
		tree, conflicts := mergeFrom(ctx, dir, head, head, mine, to)
		if tree != "" || len(conflicts) > 0 && !slices.ContainsFunc(conflicts, func(name string) bool { return !slices.Contains(edited, name) }) {
			aside = conflicts
		}
	}
	m.protect(status, aside, untracked, len(aside) < len(edited) || staged && !certain)
	return m
}

// settle resolves conflicts that arise because both sides have the same change in different
// commits: the user has amended the commit that the guest began with, has squashed an earlier
// result, or has committed what the guest went on to edit.
func settle(ctx context.Context, dir, base, head, commit string, conflicts []string, h harvest) string {
	if h.base != "" && isAncestor(ctx, dir, base, h.base) && isAncestor(ctx, dir, h.base, commit) {
		if kept, err := git(ctx, dir, "for-each-ref", "--contains", h.base, "--no-contains", cmp.Or(h.earlier, commit), "refs/heads"); kept == "" && err == nil {
			base = h.base
		}
	}
	if h.earlier != "" && !isAncestor(ctx, dir, h.earlier, head) {
		if tree, _ := mergeTrees(ctx, dir, head, h.earlier); tree == resolve(ctx, dir, head+"^{tree}") {
			base = h.earlier
		}
	}
	var entries string
	for _, name := range conflicts {
		if h.mixed[name] != "" {
			entries += h.mixed[name] + "\t" + name + "\x00"
		}
	}
	base, _ = editTree(ctx, dir, base, entries, "--index-info")
	tree, _ := mergeFrom(ctx, dir, head, base, head, commit)
	return tree
}

// inTheWay returns the user's files that a change from one tree to another would overwrite. The
// untracked ones include ignored files, which git merge replaces without a word.
func inTheWay(ctx context.Context, dir, from, to string, status map[string]string) (edited, untracked []string) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, nil
	}
	defer root.Close()
	list, _ := git(ctx, dir, "diff-tree", "-r", "-z", from, to)
	changes, changed := fields(list), make(map[string]bool)
	for change := range slices.Chunk(changes, 2) {
		changed[change[1]] = true
	}
	for change := range slices.Chunk(changes, 2) {
		name, added := change[1], strings.HasSuffix(change[0], "A")
		switch submodule := strings.Contains(change[0], "160000 "); {
		case submodule && !added:
		case status[name] != "":
			edited = append(edited, name)
		case added:
			for place := name; place != "."; place = path.Dir(place) {
				info, err := root.Lstat(place)
				if err == nil && (place == name && !(submodule && info.IsDir()) || !info.IsDir() && !changed[place]) && !slices.Contains(untracked, place) {
					if others, _ := git(ctx, dir, "ls-files", "--others", "--", pathspec(place)); others != "" {
						untracked = append(untracked, place)
					}
				}
			}
		}
	}
	return edited, untracked
}

var plainPath = lazyregexp.New(`^\w[\w./-]*$`)

// pathspec names a file from any directory of the checkout.
func pathspec(name string) string {
	if plainPath.MatchString(name) {
		return ":/" + name
	}
	return ":(top,literal)" + name
}

// protect adds the commands that move files into a stash, where they stay. If carry is set, the
// user's other edits are taken away for the merge, and applied again.
func (m *merge) protect(status map[string]string, edited, untracked []string, carry bool) {
	aside := slices.Concat(edited, untracked)
	if len(aside) == 0 && !carry {
		return
	}
	on := func(names []string, words ...string) [][]string {
		if len(names) == 0 {
			return nil
		}
		words = append(words, "--")
		for _, name := range slices.Sorted(slices.Values(names)) {
			words = append(words, pathspec(name))
		}
		return [][]string{words}
	}
	var intents, removed, uncached []string
	onlyStaged := false
	for name, s := range status {
		switch stashed := slices.Contains(aside, name); {
		case s == " A":
			intents = append(intents, name)
		case s[0] == 'D' && stashed:
			removed = append(removed, name)
		case s == "D?" && carry:
			removed, uncached = append(removed, name), append(uncached, name)
		case s[0] != ' ' && s[1] != ' ' && !stashed:
			onlyStaged = true
		}
	}
	// Git stash fails on an intent to add, and on a path that the index lacks.
	m.before = slices.Concat(on(intents, "git", "add"), on(removed, "git", "reset", "-q"))
	stash := []string{"git", "stash", "push", "-m", "before-merge"}
	switch names := strings.Join(aside, " "); {
	case terminal.Printable(names) != names || len(names) > 4000: // no line can name them
		m.before, m.flags = append(m.before, append(stash, "--include-untracked")), append(m.flags, "--no-overwrite-ignore")
		return
	case len(untracked) > 0:
		stash = append(stash, "--all")
	}
	m.before = append(m.before, on(aside, stash...)...)
	switch {
	case carry && onlyStaged: // --autostash would drop the staged version
		m.before, m.after = append(m.before, []string{"git", "stash", "push", "-m", "before-merge"}), [][]string{{"git", "stash", "apply"}}
	case carry:
		m.flags = append(m.flags, "--autostash")
	}
	m.after = append(m.after, on(uncached, "git", "rm", "-q", "--cached", "--ignore-unmatch")...)
}

// submoduleFetches returns the commands to append to a merge that moves a submodule to a commit of
// the guest's. Only the superproject has fetched that commit, so `git submodule update` would fail.
func (c *Copy) submoduleFetches(ctx context.Context, r Result) (commands string) {
	if r.Merge == "" {
		return ""
	}
	dir := c.Checkout()
	names, _ := submodules(ctx, dir) // without them, the merge itself still works
	for _, name := range names {
		id, sub := resolve(ctx, dir, c.Collected.Commit+":"+name), path.Join(dir, name)
		if id != "" && terminal.Printable(sub) == sub && resolve(ctx, sub, id+"^{commit}") == "" && resolve(ctx, dir, id+"^{commit}") != "" {
			commands += " && " + guest.Quote("git", "-C", sub, "fetch", "--quiet", "--no-recurse-submodules", dir, id+":refs/remotes/"+c.Remote+"/"+resultRef+"-"+id[:7])
		}
	}
	return commands
}
