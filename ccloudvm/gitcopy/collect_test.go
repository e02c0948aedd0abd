package gitcopy

import (
	"reflect"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// withLongFile adds a file in which two sides can change distant lines.
const withLongFile = "seq 20 >n; git add n; git commit -qm n\n"

// collect collects twice, and checks that this changes nothing in the guest and leaves no work
// there.
func collect(t *testing.T, c *Copy) Result {
	t.Helper()
	const state = "git rev-parse -q --verify HEAD || :; git status --porcelain; git ls-files --stage; git branch"
	before := shell(t, c.GuestDir, state)
	r, err := c.Collect(t.Context(), here{}, "agent")
	require.NoError(t, err)
	again, err := c.Collect(t.Context(), here{}, "agent")
	if len(again.Others) > 0 {
		t.Errorf("%q was fetched again", again.Others)
	}
	if again.Others = r.Others; err != nil || !reflect.DeepEqual(r, again) {
		t.Errorf("got %+v, and then %+v, %v", r, again, err)
	}
	if after := shell(t, c.GuestDir, state); after != before {
		t.Errorf("the guest had:\n%s\nand now has:\n%s", before, after)
	}
	wantNoWork(t, c)
	return r
}

// typeLine runs the printed line as a user does whose editor must not open.
func typeLine(t *testing.T, c *Copy, r Result) {
	t.Helper()
	if r.Merge == "" {
		t.Fatalf("there is nothing to merge: %+v", r)
	}
	shell(t, c.Checkout(), "export GIT_EDITOR=false GIT_MERGE_AUTOEDIT=yes; "+r.Merge+" || exit; git merge-base --is-ancestor "+r.Branch+` HEAD; [ -z "$(git ls-files -u)" ]`)
}

func TestCollect(t *testing.T) {
	require.Slow(t)
	const (
		all      = "git add -A; git commit -qm all; "
		plain    = "git merge --no-edit agent"
		diverged = "git switch -qc side; echo side >a; git commit -qam side; git switch -q main; "
	)
	for _, c := range []struct {
		row
		line   string // if not empty, the exact line
		want   string // the status after the merge, followed by the output of check
		check  string
		others string
	}{
		{row{name: "commit", guest: commit}, plain, "work\n", "cat w; [ $(git rev-parse HEAD) = $(git -C ../it* rev-parse HEAD) ]", ""},
		{row{name: "edits", guest: commit + "echo 2 >a; rm b"}, plain, "Uncommitted changes\nwork\n", "git log -2 --format=%s; [ ! -e b ]", ""},
		{row{name: "the user's changes", before: "echo mine >a; rm b; echo draft >'d é'", guest: "echo work >w; " + all}, plain, " M a\n D b\n?? \"d \\303\\251\"\nall a\n\nw\n", "git show --format='%s %an' --name-only; ! git cat-file -e $(git hash-object d*) 2>/dev/null", ""},
		{row{name: "staged changes", before: "echo staged >a; git add a; echo mine >a", guest: commit}, plain, "MM a\n", "", ""},
		{row{name: "distant lines", before: "sed -i 2s/$/mine/ n", guest: "sed -i 19s/$/work/ n; " + all}, "git merge --no-edit --autostash agent", " M n\n2mine\n19work\n", "grep '[a-z]' n; ! git grep mine HEAD", ""},
		{row{name: "distant lines and staged content", before: "sed -i 2s/$/mine/ n; echo staged >a; git add a; echo mine >a", guest: "sed -i 19s/$/work/ n; " + all}, "", " M a\n M n\nstaged\n", "git show stash^2:a", ""},
		{row{name: "the same line", before: "echo mine >a; echo mine >b", guest: "echo work >>a"}, "git stash push -m before-merge -- :/a && " + plain, " M b\nmine\nwork\nmine\n", "cat a; git show stash:a", ""},
		{row{name: "the user's new file", before: "echo mine >'d*'; echo mine >dd", guest: "echo work >>'d*'; " + all}, "", "?? dd\nmine\nwork\n", "cat 'd*'", ""},
		{row{name: "intent to add", before: "echo mine >d; git add -N d; echo mine >a", guest: "echo work >>a"}, "", "A  d\n", "", ""},
		{row{name: "ignored file", guest: "echo work >.env; git add -f .env; " + all}, "", "key\n", "git show stash^3:.env", ""},
		{row{name: "removed by the user", guest: "echo work >a", after: "git rm -q a"}, "", "work\n", "cat a", ""},
		{row{name: "committed meanwhile", before: "sed -i 2s/$/mine/ n; echo draft >d", guest: "sed -i 19s/$/work/ n; " + all, after: all}, plain, "2mine\n19work\n", "grep '[a-z]' n", ""},
		{row{name: "the same line, committed", before: "echo mine >a; echo mine >d", guest: "echo work | tee -a a d; " + all, after: all}, plain, "mine\nwork\nmine\nwork\n", "cat a d", ""},
		{row{name: "amended by the user", guest: "sed -i 19s/$/work/ n", after: "sed -i 2s/$/mine/ n; git commit -qa --amend -m n"}, plain, "2mine\n19work\n", "grep '[a-z]' n", ""},
		{row{name: "no longer tracked", before: "git rm -q --cached b; sed -i 2s/$/mine/ n", guest: "sed -i 19s/$/work/ n"}, "", "D  b\n M n\n?? b\n", "", ""},
		{row{name: "committed and pushed", before: "echo mine >a", after: all + "git push -q vm main; cd ../it*; " + commit}, plain, "mine\nwork\n", "cat a w", ""},
		{row{name: "committed and staged", guest: commit, after: "echo 2 >a; " + all + "echo 2 >b; git add b; git config merge.ff false"}, "", "M  b\n", "", ""},
		{row{name: "another branch on the host", guest: commit, after: "git switch -qc other HEAD^; echo 2 >a; " + all}, "git switch main && " + plain, "work\n", "cat w", ""},
		{row{name: "another branch in the guest", before: diverged + "echo draft >d", guest: "git switch -q side; echo work >w; " + all}, plain, "?? d\nside\n20\n", "cat a; tail -1 n", ""},
		{row{name: "merge", before: diverged + "echo draft >d", guest: "git switch -q side; echo work >w; " + all + "git switch -q main; git commit -qm x --allow-empty; git merge -q --no-edit side"}, plain, "?? d\nside\n", "cat a", ""},
		{row{name: "amended", before: "git branch other; echo draft >d", guest: "echo work >n; git add -A; git commit -q --amend -m n"}, plain, "?? d\nwork\n", "cat n", ""},
		{row{name: "stuck in a rebase", before: diverged, guest: "echo work >a; " + all + commit + "! git rebase side"}, plain, "work\nwork\n", "cat a w", "vm/ccloudvm-edits"},
		{row{name: "other work", guest: "echo x >a; git stash -q; git tag -am v1 v1; git init -q new; echo x >new/x; " + commit}, plain, "", "", "vm/ccloudvm-tags-v1 vm/ccloudvm-stash vm/ccloudvm-new-edits"},
		{row{name: "removed draft", before: "echo draft >d; echo other >e", guest: "echo work >w; " + all, after: "rm d"}, plain, "?? e\nd\n", "git show --format= --name-only vm/ccloudvm-sent", "vm/ccloudvm-sent"},
		{row{name: "the user's branch", before: "git branch agent", guest: commit}, plain + "-2", "", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.before = withLongFile + c.before
			copied := c.play(t)
			r := collect(t, copied)
			if c.line != "" && r.Merge != c.line || strings.Join(r.Others, " ") != c.others || len(r.Commits) == 0 || !strings.Contains(r.Stat, "changed") {
				t.Errorf("got %+v", r)
			}
			typeLine(t, copied, r)
			if got := shell(t, copied.Dir, "git status --porcelain; "+c.check); got != c.want {
				t.Errorf("after %s the host has:\n%s", r.Merge, got)
			}
			wantNoWork(t, copied)
			if r, err := copied.Collect(t.Context(), here{}, "agent"); r.Merge != "" || r.Branch == "" || err != nil {
				t.Errorf("after the merge: %+v, %v", r, err)
			}
		})
	}
}

func TestCollectAfterASquash(t *testing.T) {
	t.Parallel()
	c := row{guest: "echo 2 >a"}.play(t)
	collect(t, c)
	shell(t, c.Dir, "git merge -q --squash agent; git commit -qm squashed")
	if r := collect(t, c); r.Merge != "" {
		t.Errorf("got %+v", r)
	}
	shell(t, c.GuestDir, "echo 3 >a")
	typeLine(t, c, collect(t, c))
	shell(t, c.Dir, "grep 3 a")
}

func TestCollectBeforeTheFirstCommit(t *testing.T) {
	t.Parallel()
	c := send(t, "git init -q app; cd app; echo mine | tee a b")
	shell(t, c.GuestDir, "echo work | tee -a a w; git add -A; git commit -qm first")
	typeLine(t, c, collect(t, c))
	if got := shell(t, c.Dir, "git ls-files; cat a a.orig b"); got != "a\nw\nmine\nwork\nmine\nmine\n" {
		t.Errorf("the host has %q", got)
	}
}

func TestCollectAgain(t *testing.T) {
	t.Parallel()
	c := send(t, committed+"echo draft >d")
	if r := collect(t, c); !reflect.DeepEqual(r, Result{}) {
		t.Errorf("an untouched copy has %+v", r)
	}
	for _, step := range []struct{ host, guest, branch, want string }{
		{"", "echo 2 >a", "agent", "2"},
		{"", "echo 3 >a; git add -A; git commit -qm three", "agent", "3"},
		{"git branch -qd agent", "echo 4 >a; git commit -qa --amend -m four", "agent", "4"},
		{"git switch -q agent", "echo 5 >a", "agent-2", "5"},
		{"git switch -q agent-2; git commit -qm mine --allow-empty; git switch -q main", "echo 6 >a", "agent-3", "6"},
		{"", "git commit -qam six; git switch -qc other HEAD~2; git branch -qf side main; echo 2 >b", "agent-4", "6"},
	} {
		shell(t, c.Dir, step.host)
		shell(t, c.GuestDir, step.guest)
		r := collect(t, c)
		typeLine(t, c, r)
		if got := shell(t, c.Dir, "cat a; git status --porcelain"); r.Branch != step.branch || got != step.want+"\n?? d\n" {
			t.Fatalf("after %s: %+v, and the host has %q", step.guest, r, got)
		}
	}
	if n, err := c.Commits(t.Context(), here{}); n != 0 || err != nil {
		t.Errorf("counted %d, %v", n, err)
	}
	shell(t, c.GuestDir, "git commit -qam b")
	if n, err := c.Commits(t.Context(), here{}); n != 1 || err != nil {
		t.Errorf("counted %d, %v", n, err)
	}
}

// The guest's repository is read-only, which to git is like a full disk.
func TestMoreEditsAddOneCommit(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"", "echo draft >d"} {
		c := send(t, committed+host)
		shell(t, c.GuestDir, "echo 2 >a")
		collect(t, c)
		shell(t, c.GuestDir, "echo 3 >a")
		collect(t, c)
		r := collect(t, c)
		typeLine(t, c, r)
		if got := shell(t, c.Dir, "cat a"); len(r.Commits) != 2 || len(r.Others) > 0 || got != "3\n" {
			t.Errorf("%+v, and the host has %q", r, got)
		}
	}
}

func TestForksWithTheSameEditsEachGetABranch(t *testing.T) {
	t.Parallel()
	c := send(t, committed)
	fork := *c
	fork.Remote = "fork"
	shell(t, c.GuestDir, "echo 2 >a")
	collect(t, c)
	if r, err := fork.Collect(t.Context(), here{}, "other"); r.Branch != "other" || len(r.Commits) != 1 || err != nil {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestTheMergeBringsASubmodulesCommit(t *testing.T) {
	t.Parallel()
	c := row{before: withSubmodules, guest: "cd lib; git switch -q main; " + commit + "cd ..; git commit -qam lib"}.play(t)
	typeLine(t, c, collect(t, c))
	shell(t, c.Dir, "git submodule update; grep work lib/w")
}

func TestCollectWithoutWriting(t *testing.T) {
	t.Parallel()
	require.Command(t, "setpriv")
	c := row{before: "echo draft >d", guest: "echo work >w; git add -A; git commit -qm work; echo more >a; chmod -R a-w ."}.play(t)
	defer shell(t, c.GuestDir, "chmod -R u+w .")
	r, err := c.Collect(t.Context(), unprivileged{}, "agent")
	require.NoError(t, err)
	typeLine(t, c, r)
	if refs, err := c.Rescue(t.Context(), unprivileged{}); len(refs) > 0 || err != nil || shell(t, c.Dir, "cat w a; git status --porcelain") != "work\nmore\n?? d\n" {
		t.Errorf("got %+v, and then %q, %v", r, refs, err)
	}
}

func TestFinish(t *testing.T) {
	for _, c := range []struct {
		row
		refs string
	}{
		{row{name: "commit", guest: commit}, "vm/main"},
		{row{name: "edits", before: "echo draft >d", guest: commit + "echo 2 >a"}, "vm/main vm/ccloudvm-edits"},
		{row{name: "the user's changes", before: "echo draft >d", guest: "git add d; " + commit}, "vm/main vm/ccloudvm-result"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			copied := c.play(t)
			r, err := copied.Finish(t.Context(), here{})
			require.NoError(t, err)
			copied.Unregister(t.Context(), copied.GuestDir)
			if strings.Join(r.Others, " ") != c.refs || len(strings.Fields(shell(t, copied.Dir, "git for-each-ref --format='%(refname)'"))) != len(r.Others)+1 {
				t.Errorf("got %+v", r)
			}
			typeLine(t, copied, r)
		})
	}
}

func TestRefresh(t *testing.T) {
	require.Slow(t)
	const state = "git status --porcelain -b; git rev-parse HEAD; git diff; git diff --cached; cat d* 2>/dev/null || :"
	for name, s := range map[string]struct {
		guest, host       string
		refreshed, behind bool
	}{
		"unchanged":  {commit, "", false, false},
		"no work":    {"", "rm d; echo 2 >b; git add b; echo 2 >lib/f; git switch -qc new", true, false},
		"unmerged":   {commit, "echo 2 >b", false, true},
		"merged":     {commit + "echo x >x; echo 2 >lib/f", "git merge -q agent", true, false},
		"squashed":   {commit, "git merge -q --squash agent; git commit -qm squashed", true, false},
		"discarded":  {commit, "git branch -qD agent; echo 2 >b", true, false},
		"rejected":   {commit, "git branch -qD agent", true, false},
		"submodule":  {"", "echo 2 >b; echo 2 >\"$(echo ../it*)/lib/f\"", false, true},
		"newer work": {commit, "git merge -q agent; echo 3 >\"$(echo ../it*)/a\"", false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := row{before: withSubmodules + "echo draft >d; echo mine >a", guest: "mkdir build; echo x >build/x; " + s.guest}.play(t)
			collect(t, c)
			shell(t, c.Dir, s.host)
			refreshed, behind, err := c.Refresh(t.Context(), here{})
			if refreshed != s.refreshed || behind != s.behind || err != nil {
				t.Fatalf("got %v, %v, %v", refreshed, behind, err)
			}
			if !refreshed {
				return
			}
			wantNoWork(t, c)
			if got, want := shell(t, c.GuestDir, "[ -e build/x ]; "+state), shell(t, c.Dir, state); got != want {
				t.Errorf("the copy has:\n%s\nand the checkout:\n%s", got, want)
			}
			if refreshed, behind, err := c.Refresh(t.Context(), here{}); refreshed || behind || err != nil {
				t.Errorf("the second time: %v, %v, %v", refreshed, behind, err)
			}
			shell(t, c.GuestDir, "echo next >next")
			typeLine(t, c, collect(t, c))
			if kept := shell(t, c.Dir, "git log --all -p"); !strings.Contains(kept, map[bool]string{true: "+draft", false: "+work"}[s.guest == ""]) {
				t.Errorf("the host has only:\n%s", kept)
			}
		})
	}
}
