package gitcopy

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestMain gives git a configuration of its own, which lacks the filter of Git LFS.
func TestMain(m *testing.M) {
	config, err := filepath.Abs("testdata/gitconfig")
	if err := errors.Join(err, os.Setenv("GIT_CONFIG_GLOBAL", config), os.Setenv("GIT_CONFIG_SYSTEM", os.DevNull)); err != nil {
		panic(err)
	}
	m.Run()
}

// here is a guest that runs its commands on this machine.
type here struct{}

func (here) Run(ctx context.Context, c guest.Command) error {
	cmd := exec.CommandContext(ctx, c.Argv[0], c.Argv[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.Stdin, c.Stdout, c.Stderr
	return cmd.Run()
}

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// checkout runs a script that makes the checkout app, and returns a copy that is not sent yet.
func checkout(t *testing.T, script string) *Copy {
	require.Command(t, "git")
	if strings.Contains(script, "git lfs") {
		require.Command(t, "git-lfs")
	}
	dir := t.TempDir()
	shell(t, dir, script)
	return &Copy{Dir: dir + "/app", GuestDir: dir + "/it's a copy"}
}

// send copies the checkout app that a script makes, and registers it as the remote vm.
func send(t *testing.T, script string) *Copy {
	c := checkout(t, script)
	require.NoError(t, c.Send(t.Context(), here{}))
	require.NoError(t, c.Register(t.Context(), "vm", c.GuestDir, "git"))
	return c
}

func wantNoWork(t *testing.T, c *Copy) {
	t.Helper()
	if w, err := c.Unfetched(t.Context(), here{}); len(w) > 0 || err != nil {
		t.Errorf("the copy has the work %q, %v", w, err)
	}
}

// These scripts make checkouts. All but committed continue another.
const (
	committed = `git init -q app; cd app; printf '.env\nbuild/\n' >.gitignore; echo key >.env; echo 1 >a; echo 1 >b; git add .; git commit -qm one; git commit -qm two --allow-empty
`
	withSubmodules = `for r in deep lib; do git init -q ../$r; echo $r >../$r/f; echo .env >../$r/.gitignore; git -C ../$r add .; git -C ../$r commit -qm $r; done
git -C ../lib submodule -q add ../deep; git -C ../lib commit -qm deep
git submodule -q add ../lib; git commit -qm lib; git submodule -q update --init --recursive; echo key >lib/.env
`
	withDirectories = `mkdir web api; echo page >web/f; echo server >api/f; git add .; git commit -qm dirs
`
	withLFS = `git lfs install --local >/dev/null; git lfs track '*.png' >/dev/null; echo picture >l.png; git add .; git commit -qm lfs
`
	withFilter = `git config filter.up.clean 'tr a-z A-Z'; git config filter.up.smudge 'tr A-Z a-z'; git config filter.up.required true
echo '*.up filter=up' >.gitattributes; echo text >f.up; git add .; git commit -qm filter
`
	// withServer makes a repository beside the checkout, with tags that are on no branch.
	withServer = `git init -q ../server; (cd ../server; echo 1 >s; git add .; git commit -qm one; echo 2 >s; git commit -qam two
git switch -q --detach; echo 3 >s; git commit -qam three; git tag -am v3 v3; echo 4 >s; git commit -qam four; git tag v4; git switch -q main)
`
	// clone clones that repository, and makes the clone believe in a server.
	clone = `clone() { d=$1; shift; git clone -q "$@" "file://$(dirname "$PWD")/server" "$d" 2>/dev/null; git -C "$d" remote set-url origin https://server.invalid/r; }; `
	// commit adds the word that the tests look for.
	commit = "echo work >w; git add w; git commit -qm work; "
)

func TestTheCopyIsLikeTheCheckout(t *testing.T) {
	for name, script := range map[string]string{
		"edits": committed + `git tag v1; git tag -am v2 v2; git branch other; echo 2 >a; rm b; echo new >'-n e
w'; chmod +x a; ln -s /etc/passwd link; echo x >local; echo local >>.git/info/exclude`,
		"empty":                `git init -q app`,
		"no commit":            `git init -q app; echo 1 >app/a`,
		"detached":             committed + `git checkout -q HEAD^`,
		"shallow":              committed + `cd ..; mv app origin; git clone -q --depth 1 "file://$PWD/origin" app`,
		"worktree":             committed + `cd ..; mv app main; git -C main worktree add -q ../app`,
		"SHA-256":              strings.Replace(committed, "init", "init --object-format=sha256", 1) + "echo draft >d",
		"split index":          committed + `git config core.splitIndex true; git update-index --split-index; echo 2 >a`,
		"submodules":           committed + withSubmodules,
		"edited submodules":    committed + withSubmodules + `echo 2 >lib/deep/f; cd lib; git checkout -q --detach; ` + commit + `echo draft >d`,
		"absent submodule":     committed + withSubmodules + `git submodule -q deinit -f lib`,
		"staged":               committed + `echo 2 >a; echo new >'n *'; git add .; echo 3 >a; git mv b c; git add -f .env; git rm -q --cached .gitignore; git mv .env key`,
		"staged, no commit":    `git init -q app; cd app; echo 1 >a; git add a; echo 2 >a; echo 1 >b; git add -N b`,
		"intents to add":       committed + `echo 1 | tee c d; git add -N c d; rm d`,
		"staged directory":     committed + `git rm -q a; mkdir a; echo 1 >a/f; git add a`,
		"staged submodule":     committed + withSubmodules + `cd lib; ` + commit + `echo 2 >f; git add f; cd ..; git add lib`,
		"staged outside":       committed + withDirectories + `echo 2 >api/f; git add api; git sparse-checkout set web 2>/dev/null`,
		"conflict of a stash":  committed + `echo 2 | tee a b; git stash -q; echo 3 >a; git rm -q b; git commit -qam 3; ! git stash pop`,
		"edit outside of cone": committed + withDirectories + `git sparse-checkout set web; mkdir api; echo 2 >api/f; echo new >api/g`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := checkout(t, script)
			const objects = `find "$(git rev-parse --git-common-dir)" -type f | sort`
			before := shell(t, c.Dir, objects)
			require.NoError(t, c.Send(t.Context(), here{}))
			const describe = `git status --porcelain; git diff --submodule=diff; git diff --cached; git log --format=%H 2>/dev/null || true; git tag; git ls-files --recurse-submodules | grep ^lib/ || true; git fsck --no-dangling 2>/dev/null`
			if got, want := shell(t, c.GuestDir, describe+`; [ -z "$(find . -name .env -o -name local)" ]`), shell(t, c.Dir, describe); got != want {
				t.Errorf("the copy has:\n%s\nand the checkout:\n%s", got, want)
			}
			if refs, err := c.Rescue(t.Context(), here{}); len(refs) > 0 || err != nil {
				t.Errorf("an untouched copy has the work %q, %v", refs, err)
			}
			if after := shell(t, c.Dir, objects); after != before {
				t.Errorf("the host's repository had:\n%s\nand now has:\n%s", before, after)
			}
		})
	}
}

// withSide makes a branch whose first commit conflicts with main.
const withSide = "git switch -qc side; echo side >a; git commit -qam side; echo side >s; git add s; git commit -qm more; git switch -q main; echo main >a; git commit -qam main\n"

func TestAnOperationCanBeContinued(t *testing.T) {
	require.Slow(t)
	for start, verb := range map[string]string{
		"git merge side": "merge",
		"git branch -m side x; git fetch -q . x; git branch -qD x; echo 2 >b; git merge --autostash FETCH_HEAD": "merge",
		"git switch -q side; git rebase main":          "rebase",
		"git switch -q side; git rebase --apply main":  "rebase",
		"git cherry-pick main..side":                   "cherry-pick",
		"git format-patch --stdout ..side | git am -3": "am",
	} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			c := send(t, committed+withSide+"echo draft >d; "+start+" || :")
			const status = "git status; git diff; git ls-files --stage"
			if got, want := shell(t, c.GuestDir, status), shell(t, c.Dir, status); got != want {
				t.Errorf("the copy has:\n%s\nand the checkout:\n%s", got, want)
			}
			if r := collect(t, c); r.Branch != "" || len(r.Others) > 0 {
				t.Errorf("an untouched copy has %+v", r)
			}
			shell(t, c.GuestDir, "echo work >a; git add a d; GIT_EDITOR=true git "+verb+" --continue; git symbolic-ref HEAD")
			r := collect(t, c)
			shell(t, c.Dir, "git "+verb+" --abort; git switch -q main")
			typeLine(t, c, collect(t, c))
			if got := shell(t, c.Dir, "cat a s; git status --porcelain d"); got != "work\nside\n?? d\n" {
				t.Errorf("after %+v the host has %q", r, got)
			}
		})
	}
}

// asPartial replaces the checkout by a partial clone.
const asPartial = `cd ..; mv app origin; git -C origin config uploadpack.allowFilter true; git clone -q --filter=blob:none --no-checkout "file://$PWD/origin" app; cd app
`

func TestAPartialCloneStaysPartial(t *testing.T) {
	for _, filter := range []string{"blob:none", "tree:0"} {
		t.Run(filter, func(t *testing.T) { testPartialClone(t, filter) })
	}
}

func testPartialClone(t *testing.T, filter string) {
	t.Parallel()
	const missing = "git rev-list --objects --missing=print --branches | grep '^?' | sort"
	c := checkout(t, committed+withDirectories+"echo 2 >a; git commit -qam 2; "+strings.Replace(asPartial, "blob:none", filter, 1)+"git sparse-checkout set web; git checkout -q main; echo draft >d")
	want := shell(t, c.Dir, missing)
	require.NoError(t, c.Send(t.Context(), here{}))
	require.NoError(t, c.Register(t.Context(), "vm", c.GuestDir, "git"))
	shell(t, c.GuestDir, "echo work >w; git add -A; git commit -qm work; echo 3 >a; git stash -q")
	typeLine(t, c, collect(t, c))
	if host, copied := shell(t, c.Dir, missing), shell(t, c.GuestDir, missing); want == "" || host != want || copied != want {
		t.Errorf("the host lacked %q; now it lacks %q, and the guest %q", want, host, copied)
	}
	shell(t, c.GuestDir, "git fsck; git sparse-checkout add api; grep server api/f")

	shell(t, c.Dir, "mv ../origin ../offline; git remote set-url origin https://me:token@server.invalid/r?token")
	c.GuestDir += "2"
	require.NoError(t, c.Send(t.Context(), here{}))
	if got := shell(t, c.GuestDir, "git status --porcelain; git config remote.origin.url"); got != "?? d\nhttps://server.invalid/r\n" {
		t.Errorf("the guest has %q", got)
	}
}

func TestTheHostsFilesDoNotReturn(t *testing.T) {
	t.Parallel()
	c := row{before: "echo large >large; echo work >d; rm b", guest: "echo work >w", after: "rm d"}.play(t)
	wantRescue(t, c, `"TOP/w"`, "ccloudvm-edits:w")
	if got := shell(t, c.Dir, "git diff --name-status HEAD vm/ccloudvm-edits; ! git cat-file -e $(git hash-object large)"); got != "A\td\nA\tw\n" {
		t.Errorf("the edits are %q", got)
	}
}

func TestARemovedWorktree(t *testing.T) {
	for name, clone := range map[string]string{"checkout": "mv app main", "bare": "git clone -q --bare app main; rm -rf app"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := row{before: "cd ..; " + clone + "; git -C main worktree add -q ../app", guest: commit, after: "git fetch -q vm; git worktree remove ."}.play(t)
			wantNoWork(t, c)
			shell(t, c.GuestDir, "echo more >w")
			r := collect(t, c)
			c.Unregister(t.Context(), c.GuestDir)
			if got := shell(t, c.Checkout(), "git show "+r.Branch+":w; git remote | sed /origin/d; git branch -r"); got != "more\n" {
				t.Errorf("the repository has %q", got)
			}
		})
	}
}

func TestPushWithOtherHooks(t *testing.T) {
	t.Parallel()
	c := row{guest: "git config core.hooksPath .husky/_; echo work >a"}.play(t)
	service := c.Service("receive-pack")
	shell(t, c.Dir, commit+"git push -q --receive-pack="+guest.Quote(guest.Quote(service[:len(service)-1]...))+" vm main")
	shell(t, c.GuestDir, "grep work a; grep work w")
}

func TestACleanCheckoutIsCleanInTheGuest(t *testing.T) {
	const old = "touch -d 2020-01-01 "
	for _, c := range []struct{ name, host, check string }{
		{"cone", withDirectories + "git sparse-checkout set web", "[ -e web/f ]; [ ! -e api ]; git sparse-checkout add api; [ -e api/f ]"},
		{"sparse index", withDirectories + "git sparse-checkout set --sparse-index web", "[ -e web/f ]; [ ! -e api ]"},
		{"no cone", withDirectories + "git sparse-checkout set --no-cone /a /.gitignore /api/", "[ -e api/f ]; [ ! -e b ]"},
		{"sparse submodule", withSubmodules + "git -C lib sparse-checkout set --no-cone '/*' '!/f'", "[ ! -e lib/f ]; [ -e lib/deep/f ]"},
		{"LFS without git-lfs in the guest", withLFS, "grep -q ^oid l.png"},
		{"filter", withFilter, "grep -q TEXT f.up"},
		{"autocrlf", "git config core.autocrlf true; rm b; git checkout -q b", `[ "$(cat b)" = 1 ]`},
		{"eol", "echo 'b text eol=crlf' >.gitattributes; git add .; git commit -qm eol; rm b; git checkout -q b", `[ "$(wc -c <b)" = 3 ]`},
		{"local attributes", "echo 'b text eol=crlf' >.git/info/attributes; rm b; git checkout -q b", ":"},
		{"attributes after the file", `printf '1\r\n' >'c [1]'; ` + old + `c*; git add .; echo '* text' >.gitattributes; git add .gitattributes; git commit -qm late`, "touch c*"},
		{"fileMode", "git config core.fileMode false; chmod +x b", "[ ! -x b ]"},
		{"symlinks", "ln -s b l; git add l; git commit -qm l; git config core.symlinks false; rm l; git checkout -q l", "[ -L l ]"},
		{"assume-unchanged", "git update-index --assume-unchanged b; echo secret >b", "! grep secret b"},
		{"skip-worktree", "git update-index --skip-worktree b .gitignore; echo secret >b", "! grep secret b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			copied := send(t, committed+c.host+"\n"+`[ -z "$(git status --porcelain)" ]`)
			wantNoWork(t, copied)
			if got := shell(t, copied.GuestDir, c.check+"; git status --porcelain; echo 2 >a; git commit -qam edit; git show --format= --name-status"); got != "M\ta\n" {
				t.Errorf("the guest's status and commit have:\n%s", got)
			}
		})
	}
}

// A row has what the host does before and after it sends the copy, and what the guest does.
type row struct{ name, before, guest, after string }

func (r row) play(t *testing.T) *Copy {
	c := send(t, committed+r.before)
	shell(t, c.GuestDir, r.guest)
	shell(t, c.Dir, r.after)
	return c
}

func TestWhatIsNoWork(t *testing.T) {
	for _, r := range []row{
		{name: "build output", guest: "mkdir -p build/x/.git build/y; echo 1 >build/x/HEAD; : >build/y/.git; echo key >.env"},
		{name: "clones in build output", before: withServer, guest: clone + "clone build/a; clone build/b --depth 1 --branch v3; clone build/c --mirror; clone build/d; git -C build/d checkout -q v4; git clone -q build/c build/e"},
		{name: "one fetched commit", before: withServer, guest: `git init -q build/a; cd build/a; git remote add origin https://server.invalid/r; git fetch -q ../../../server v4; git checkout -q FETCH_HEAD`},
		{name: "empty repository", guest: "git init -q new"},
		{name: "clean worktree", guest: "git worktree add -q build/w; git worktree add -q --detach ../gone; rm -r ../gone"},
		{name: "light tag", guest: "git tag v1"},
		{name: "amended commit", guest: commit + "git reset -q --hard HEAD^"},
		{name: "updated submodules", before: withSubmodules, guest: "git submodule -q update --init --recursive 2>/dev/null"},
		{name: "removed submodule", before: withSubmodules, guest: "git submodule -q deinit -f lib 2>/dev/null"},
		{name: "untracked repository", before: "git init -q new; cd new; echo .env >.gitignore; echo key >.env; " + commit, guest: "[ -e new/w ]; [ ! -e new/.env ]; [ ! -e new/.git ]"},
		{name: "draft after gc", before: "echo draft >d", guest: "git gc -q --prune=now"},
		{name: "staged draft", before: "echo draft >d", guest: "git add d"},
		{name: "moved draft", before: "echo draft >d", after: "mv d e"},
		{name: "committed draft", before: "echo draft >d", after: "git add d; git commit -qm d; git rm -q d; git commit -qm gone"},
		{name: "stashed draft", before: "echo draft >d", after: "git stash -qu; echo 2 >a; git stash -q"},
		{name: "filtered draft", before: withFilter + "echo draft >d.up"},
		{name: "undone deletion", before: "rm b", after: "git checkout -q b"},
		{name: "pruned remote branch", before: "git switch -qc x; " + commit + "git update-ref refs/remotes/origin/x x; git switch -q main; git branch -qD x", after: "git branch -qdr origin/x"},
	} {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			wantNoWork(t, r.play(t))
		})
	}
}

// wantRescue checks that the guest's work is named, and that a ref then has it in the file w.
func wantRescue(t *testing.T, c *Copy, named, ref string) {
	t.Helper()
	const state = `git status --porcelain --ignored; git for-each-ref | grep -v refs/remotes/vm/; ls .git/hooks; cat .git/shallow 2>/dev/null || :`
	before := shell(t, c.Dir, state)
	w, err := c.Unfetched(t.Context(), here{})
	if got := strings.ReplaceAll(w.String(), c.GuestDir, "TOP"); err != nil || !strings.Contains(got, named) {
		t.Errorf("the work is %s, %v; want %s", got, err, named)
	}
	refs, err := c.Rescue(t.Context(), here{})
	if name, _, _ := strings.Cut(ref, ":"); err != nil || !slices.Contains(refs, "vm/"+name) {
		t.Fatalf("fetched %q, %v; want %s", refs, err, name)
	}
	c.Unregister(t.Context(), c.GuestDir)
	if got := shell(t, c.Dir, "git gc -q --prune=now; git fsck --no-dangling; git branch -r >/dev/null; git show vm/"+ref+" | grep -x '[+ ]*work' >/dev/null; "+state); got != before {
		t.Errorf("the host had:\n%s\nand now has:\n%s", before, got)
	}
}

func TestNoWorkIsLost(t *testing.T) {
	const diverged = "git switch -qc side; echo side >a; git commit -qam side; git switch -q main; echo main >a; git commit -qam main; "
	for _, c := range []struct {
		row
		named, ref string
	}{
		{row{name: "commit", guest: commit + "git tag v2; echo 'touch hooked' >.git/hooks/post-commit"}, `commits on "main" in "TOP"`, "main:w"},
		{row{name: "branch", guest: "git switch -qc new; " + commit + "git switch -q main"}, `"new"`, "new:w"},
		{row{name: "pushed branch", guest: commit + "git remote add origin https://server.invalid/r; git update-ref refs/remotes/origin/main main"}, `"main"`, "main:w"},
		{row{name: "detached", guest: "git switch -q --detach; " + commit}, "a detached commit", "ccloudvm-detached:w"},
		{row{name: "new file", guest: "echo work >w; git gc -q --prune=now"}, `an uncommitted change to "TOP/w"`, "ccloudvm-edits:w"},
		{row{name: "odd name", guest: `echo work >"$(printf 'é\t\033\nx')"`}, `"TOP/é\t\x1b\nx"`, "ccloudvm-edits"},
		{row{name: "deletion", before: commit, guest: "rm a"}, `"TOP/a"`, "ccloudvm-edits:w"},
		{row{name: "name in use", guest: "git switch -qc ccloudvm-edits; git commit -qm x --allow-empty; git switch -q main; echo work >w"}, `"TOP/w"`, "ccloudvm-edits-2:w"},
		{row{name: "stashes", guest: "echo work >a; git stash -q; echo 2 >a; git stash -q"}, "a stash", "ccloudvm-stash-2:a"},
		{row{name: "tagged commit", guest: commit + "git tag v1; git reset -q --hard HEAD^"}, "refs/tags/v1", "ccloudvm-tags-v1:w"},
		{row{name: "annotated tag", guest: "git tag -am work v1"}, "refs/tags/v1", "ccloudvm-tags-v1"},
		{row{name: "tagged file", guest: "git tag v1 $(echo work | git hash-object -w --stdin)"}, "refs/tags/v1", "ccloudvm-tags-v1:blob"},
		{row{name: "note", guest: "git notes add -m work"}, "refs/notes/commits", "ccloudvm-notes-commits"},
		{row{name: "staged only", guest: "echo work >a; git add a; echo 1 >a"}, `a staged change to "TOP/a"`, "ccloudvm-staged:a"},
		{row{name: "assume-unchanged", guest: "git update-index --assume-unchanged a; echo work >a"}, `"TOP/a"`, "ccloudvm-edits:a"},
		{row{name: "skip-worktree", guest: "git update-index --skip-worktree a; git update-index --assume-unchanged a; echo work >a"}, `"TOP/a"`, "ccloudvm-edits:a"},
		{row{name: "outside the cone", before: withDirectories + "git sparse-checkout set web", guest: "mkdir api; echo work >api/w"}, `"TOP/api/w"`, "ccloudvm-edits:api/w"},
		{row{name: "merge", before: diverged, guest: "! git merge side; echo work >a"}, `"TOP/a"`, "ccloudvm-edits:a"},
		{row{name: "merged commit", before: diverged, guest: "git switch -q side; " + commit + "git switch -q main; ! git merge side; git branch -qD side"}, "a detached commit", "ccloudvm-detached:w"},
		{row{name: "rebase", before: diverged, guest: "echo work >b; ! git rebase --autostash side"}, "a stash", "ccloudvm-stash:b"},
		{row{name: "detached rebase", before: diverged, guest: "git switch -q --detach; " + commit + "! git rebase side"}, "a detached commit", "ccloudvm-detached:w"},
		{row{name: "worktree", guest: "git worktree add -q ../more; echo work >../more/w"}, `/more/w"`, "ccloudvm-edits:w"},
		{row{name: "ignored worktree", guest: "git worktree add -q --detach build/x; cd build/x; " + commit}, `"TOP/build/x"`, "ccloudvm-build-x-detached:w"},
		{row{name: "repository in a worktree", guest: "git worktree add -q ../more; git init -q ../more/new; cd ../more/new; " + commit}, `/more/new"`, "ccloudvm-main:w"},

		{row{name: "removed draft", before: "echo work >w", after: "git add w; git rm -qf w"}, `"TOP/w"`, "ccloudvm-edits:w"},
		{row{name: "changed draft", before: "echo work >a", after: "echo other >a"}, `"TOP/a"`, "ccloudvm-edits:a"},
		{row{name: "removed branch", before: "git switch -qc x; " + commit + "git switch -q main", after: "git branch -qD x"}, `"x"`, "x:w"},
		{row{name: "removed repository", before: "git init -q new; echo work >new/w", after: "rm -rf new"}, `"TOP/new/w"`, "ccloudvm-edits:new/w"},

		{row{name: "submodule edit", before: withSubmodules, guest: "echo work >lib/f"}, `"TOP/lib/f"`, "ccloudvm-lib-edits:f"},
		{row{name: "submodule draft", before: withSubmodules + "echo work >lib/w", after: "rm lib/w"}, `"TOP/lib/w"`, "ccloudvm-lib-edits:w"},
		{row{name: "nested file", before: withSubmodules, guest: "echo work >lib/deep/w"}, `"TOP/lib/deep/w"`, "ccloudvm-lib-deep-edits:w"},
		{row{name: "nested stash", before: withSubmodules, guest: "cd lib/deep; echo work >f; git stash -q"}, `a stash in "TOP/lib/deep"`, "ccloudvm-lib-deep-stash:f"},
		{row{name: "removed submodule", before: withSubmodules, guest: "cd lib; git switch -q main; " + commit + "cd ..; git rm -qf lib"}, "TOP/.git/modules/lib", "ccloudvm-git-modules-lib-main:w"},
		{row{name: "absent submodule", before: withSubmodules + "git submodule -q deinit -f lib", guest: "echo work >lib/w"}, `"TOP/lib/w"`, "ccloudvm-lib-edits:w"},

		{row{name: "gitlink", guest: "git init -q new; cd new; " + commit + "cd ..; git add -A; git commit -qm new"}, `"TOP/new"`, "ccloudvm-new-main:w"},
		{row{name: "untracked repository", guest: "git init -q 'a *'; cd 'a *'; " + commit}, `"TOP/a *"`, "ccloudvm-a-main:w"},
		{row{name: "repository without a commit", guest: "git init -q new; echo work >new/w"}, `"TOP/new/w"`, "ccloudvm-new-edits:w"},
		{row{name: "ignored repository", guest: "git init -q build/x; cd build/x; " + commit}, `"TOP/build/x"`, "ccloudvm-build-x-main:w"},
		{row{name: "bare repository", guest: "git init -q --bare build/x; " + commit + "git push -q build/x main; git reset -q --hard HEAD^"}, `"TOP/build/x"`, "ccloudvm-build-x-main:w"},
		{row{name: "separate git directory", guest: "git init -q --separate-git-dir ../x new; cd new; " + commit}, `"TOP/new"`, "ccloudvm-new-main:w"},
		{row{name: "other hash", guest: "git init -q --object-format=sha256 new; cd new; " + commit}, `"TOP/new"`, "ccloudvm-new-main:w"},
		{row{name: "commit in a clone", before: withServer, guest: clone + "clone build/x; cd build/x; " + commit}, `"TOP/build/x"`, "ccloudvm-build-x-main:w"},
		{row{name: "tag in a clone", before: withServer, guest: clone + "clone build/x; cd build/x; " + commit + "git tag v5; git reset -q --hard HEAD^; git gc -q"}, "v5", "ccloudvm-build-x-tags-v5:w"},
		{row{name: "edit in a shallow clone", before: withServer, guest: clone + "clone build/x --depth 1; echo work >build/x/s"}, `"TOP/build/x/s"`, "ccloudvm-build-x-edits:s"},
		{row{name: "clone of the guest's own", guest: "git init -q ../x; (cd ../x; " + commit + "); git clone -q ../x build/x"}, `"TOP/build/x"`, "ccloudvm-build-x-main:w"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			wantRescue(t, c.play(t), c.named, c.ref)
		})
	}
}

func TestASubmoduleTakesItsCommits(t *testing.T) {
	c := row{before: withSubmodules, guest: "cd lib; git switch -q main; " + commit + "cd ..; git commit -qam lib"}.play(t)
	wantRescue(t, c, `"main" in "TOP/lib"`, "ccloudvm-lib-main:w")
	shell(t, c.Dir, `git -C lib fetch "$PWD" vm/ccloudvm-lib-main:from-vm; git merge vm/main; git submodule update; grep work lib/w`)
	wantNoWork(t, c)
}

func TestAFetchReplacesNoWork(t *testing.T) {
	c := row{guest: commit, after: "git fetch -q vm"}.play(t)
	shell(t, c.GuestDir, "git tag v1; git reset -q --hard HEAD^; git commit -qm other --allow-empty")
	wantRescue(t, c, `"main"`, "ccloudvm-tags-v1:w")
}

func TestLargeFiles(t *testing.T) {
	require.Command(t, "git-lfs")
	t.Setenv("GIT_CONFIG_SYSTEM", t.TempDir()+"/config")
	shell(t, t.TempDir(), "git lfs install --system --skip-repo")
	c := send(t, committed+"echo early >e.png; touch -d 2020-01-01 e.png; git add .; "+withLFS+"git branch old; echo newer >l.png; git commit -qm newer l.png; echo draft >d.png")
	if !UsesLFS(t.Context(), c.Dir) || UsesLFS(t.Context(), checkout(t, committed).Dir) {
		t.Error("UsesLFS is wrong")
	}
	wantNoWork(t, c)
	const look = "touch *.png; cat *.png; git status --porcelain; git switch -q old 2>/dev/null; grep -c ^oid l.png; git switch -q main"
	if got := shell(t, c.GuestDir, look); got != "draft\nearly\nnewer\n?? d.png\n1\n" {
		t.Errorf("the guest has %q", got)
	}
	shell(t, c.GuestDir, "echo unused | git lfs clean; echo work >l.png; git commit -qam picture")
	shell(t, c.Dir, "git fetch -q vm")
	wantRescue(t, c, `an LFS object in "TOP"`, "ccloudvm-lfs")
	const store = `git ls-tree --object-only vm/ccloudvm-lfs | while read id; do git cat-file blob $id | git lfs clean; done >/dev/null; `
	if got := shell(t, c.Dir, store+"git merge -q vm/main; cat l.png; ! git grep unused vm/ccloudvm-lfs"); got != "work\n" {
		t.Errorf("the host has %q", got)
	}
	wantNoWork(t, c)
}

// Earlier copies have the host's files as they were on its disk, no repositories in submodules, and
// no ref to what was sent.
func TestAnEarlierCopy(t *testing.T) {
	earlier := func(t *testing.T) *Copy {
		c := send(t, committed+withSubmodules+withFilter+withDirectories+"git sparse-checkout set web; echo work >d")
		c.Sent = strings.TrimSpace(shell(t, c.GuestDir, `git update-ref -d refs/ccloudvm/sent; git sparse-checkout disable; rm -rf api lib/.git lib/deep/.git; cp ../app/f.up .
git add -A; git write-tree; git reset -q`))
		wantNoWork(t, c)
		return c
	}
	t.Run("submodule", func(t *testing.T) {
		t.Parallel()
		c := earlier(t)
		shell(t, c.GuestDir, "echo work | tee -a lib/deep/f")
		wantRescue(t, c, `"TOP/lib/deep/f"`, "ccloudvm-lib-edits")
	})
	t.Run("collect", func(t *testing.T) {
		t.Parallel()
		c := earlier(t)
		shell(t, c.GuestDir, commit+"echo 2 >a")
		typeLine(t, c, collect(t, c))
		if got := shell(t, c.Dir, "git diff --name-only HEAD~2"); got != "a\nw\n" {
			t.Errorf("the merge has changed %q", got)
		}
	})
	t.Run("draft", func(t *testing.T) {
		t.Parallel()
		c := earlier(t)
		shell(t, c.Dir, "rm d")
		wantRescue(t, c, `"TOP/d"`, "ccloudvm-edits:d")
	})
}

func TestWhatCannotBeExaminedIsAnError(t *testing.T) {
	for script, want := range map[string]string{
		"rm -rf .git": "no longer a git repository",
		"git init -q new; echo x >new/.git/index": "/new",
		"git init -q 'build/a\nb'":                "build/a?b",
	} {
		c := row{guest: script}.play(t)
		if w, err := c.Unfetched(t.Context(), here{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %q, %v", script, w, err)
		}
	}
}

// unprivileged is a guest whose commands obey the permissions of files, even if the test is root's.
type unprivileged struct{}

func (unprivileged) Run(ctx context.Context, c guest.Command) error {
	if os.Geteuid() == 0 {
		c.Argv = append([]string{"setpriv", "--bounding-set=-all", "--inh-caps=-all"}, c.Argv...)
	}
	return here{}.Run(ctx, c)
}

func TestWhatSudoHasLeft(t *testing.T) {
	require.Command(t, "setpriv")
	c := row{before: withServer, guest: clone + "clone build/x; touch build/x/s; chmod -R a-w build/x/.git; mkdir -m 0 build/data"}.play(t)
	defer shell(t, c.GuestDir, "chmod -R u+rwX .")
	if w, err := c.Unfetched(t.Context(), unprivileged{}); len(w) > 0 || err != nil {
		t.Errorf("build output is the work %q, %v", w, err)
	}
	for _, step := range [][2]string{{"echo work >build/x/s", "chown"}, {"mkdir -m 0 data", "data/"}} {
		shell(t, c.GuestDir, step[0])
		if _, err := c.Rescue(t.Context(), unprivileged{}); err == nil || !strings.Contains(err.Error(), step[1]) {
			t.Errorf("%s: got %v", step[0], err)
		}
	}
}

// liar is a guest that gives the same answer to everything.
type liar string

func (l liar) Run(_ context.Context, c guest.Command) error {
	_, err := io.WriteString(c.Stdout, string(l))
	return err
}

func TestTheGuestsAnswersAreChecked(t *testing.T) {
	c := send(t, committed+"echo secret >../outside; ln -s .. up")
	id, secret := strings.Repeat("1", 40), strings.TrimSpace(shell(t, c.Dir, "git hash-object ../outside"))
	for _, answer := range []liar{
		"", "in\t.\nref\t--all\tx\t", liar("stash\t" + id + "\t\t"),
		liar("in\t..\nedits\t" + id + "\toutside\t" + secret), liar("in\t.\nedits\t" + id + "\tup/outside\t" + secret),
		liar("in\t.\nref\t" + id + "\trefs/heads/a:refs/heads/b\x1b\t"),
	} {
		if r, err := c.Collect(t.Context(), answer, "agent"); err == nil || strings.Contains(err.Error(), "\x1b") {
			t.Errorf("%q: got %+v, %q", answer, r, err)
		}
		if refs, err := c.Rescue(t.Context(), answer); err == nil || strings.Contains(err.Error(), "\x1b") {
			t.Errorf("%q: got %q, %q", answer, refs, err)
		}
	}
	if got := shell(t, c.Dir, "git for-each-ref --format='%(refname)' | grep -v refs/remotes/vm/"); got != "refs/heads/main\n" {
		t.Errorf("the host has %q", got)
	}
}

func TestPushToASparseCopy(t *testing.T) {
	c := send(t, committed+withDirectories+"git sparse-checkout set web")
	shell(t, c.Dir, "git sparse-checkout disable; echo 2 | tee api/f api/g web/f; git add .; git commit -qm three; git push -q vm main")
	if got := shell(t, c.GuestDir, "git status --porcelain; cat web/f; [ ! -e api ]"); got != "2\n" {
		t.Errorf("the guest has %q", got)
	}
}

func TestPushKeepsEdits(t *testing.T) {
	c := send(t, committed+"echo 2 >a; echo 2 >b; echo new >c")
	shell(t, c.GuestDir, "echo guest >d")
	shell(t, c.Dir, `echo e >e; git add a c e; git commit -qm three; git push -q vm main
echo host >d; git add d; git commit -qm four; ! git push -q vm main`)
	if got := shell(t, c.GuestDir, "git log -1 --format=%s; git status --porcelain; cat d e"); got != "three\n M b\n?? d\nguest\ne\n" {
		t.Errorf("the guest has %q", got)
	}
}

// The remote also takes no name that is in use.
func TestFetchedWorkAndTheHostsEditsMayGo(t *testing.T) {
	c := send(t, committed+"git remote add vm /elsewhere; echo mine >a; rm b")
	shell(t, c.GuestDir, "echo work >w; git add w; git commit -qm work")
	shell(t, c.Dir, "git fetch -q vm-2; git merge -q vm-2/main")
	wantNoWork(t, c)
	c.Unregister(t.Context(), c.GuestDir)
	if got := shell(t, c.Dir, "git remote get-url vm; git remote; git branch -r"); got != "/elsewhere\nvm\n" {
		t.Errorf("the host has %q", got)
	}
}
