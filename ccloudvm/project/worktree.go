package project

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// This file reads git's layout itself, because git would run programs that a guest has configured.

// A workTree is a checkout of a git repository.
type workTree struct {
	top    string // the directory with .git
	common string // the repository, which all of its worktrees share
	own    string // the directory of a linked worktree in the repository; empty for the main one
}

// findWorkTree returns the checkout that contains dir. Outside one, the result is zero.
func findWorkTree(dir string) workTree {
	for ; filepath.IsAbs(dir) && dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Lstat(filepath.Join(dir, ".git")); err != nil {
			continue
		}
		if own := pathIn(dir, ".git", "gitdir: "); filepath.Base(filepath.Dir(own)) == "worktrees" {
			return workTree{dir, filepath.Dir(filepath.Dir(own)), own}
		}
		return workTree{top: dir, common: filepath.Join(dir, ".git")}
	}
	return workTree{}
}

// A checkout is what a work tree has checked out.
type checkout struct {
	top string
	// id is the repository's path and origin. A later clone of the same origin at that path has the
	// same id, and a repository elsewhere cannot claim it.
	id string
	// origin is the host and path of the remote origin, or "".
	origin string
	// branch is a ref, or a commit if HEAD is detached. defaultBranch is a ref, or "" if it is
	// unclear.
	branch, defaultBranch string
}

var originURL = lazyregexp.New(`(?m)^\[remote "origin"\]\n(?:[^\[].*\n)*?\s*url = (.*)`)

// notOfOrigin matches what differs between the URLs of a repository, such as a CI job's token.
var notOfOrigin = lazyregexp.New(`^(\w+://)?([^/]*@)?|(\.git)?/?$`)

// identify reads the work tree's checkout, which is zero outside a repository. known is false if
// the branch cannot be read, as in a submodule or with reftable.
func (w workTree) identify() (_ checkout, known bool) {
	if w.top == "" {
		return checkout{}, true
	}
	// The guest can rewrite .git, so the repository must name this worktree in turn.
	if w.own != "" && pathIn(w.own, "gitdir", "") != filepath.Join(w.top, ".git") {
		return checkout{}, false
	}
	c := checkout{top: w.top, id: w.common}
	if found := originURL.FindStringSubmatch(readIn(w.common, "config")); found != nil {
		c.origin = strings.Replace(notOfOrigin.ReplaceAllString(strings.TrimSpace(found[1]), ""), ":", "/", 1)
		c.id += " " + c.origin
	} else {
		c.id += " " + identify(w.common)
	}
	c.branch = strings.TrimPrefix(strings.TrimSpace(readIn(cmp.Or(w.own, w.common), "HEAD")), "ref: ")
	packed := readIn(w.common, "packed-refs")
	commit := func(ref string) string {
		if before, _, found := strings.Cut(packed, " "+ref+"\n"); found {
			return cmp.Or(strings.TrimSpace(readIn(w.common, ref)), before[strings.LastIndexByte(before, '\n')+1:])
		}
		return strings.TrimSpace(readIn(w.common, ref))
	}
	fetched := func(ref string) string { return commit(strings.Replace(ref, "refs/heads/", "refs/remotes/origin/", 1)) }
	exists := func(ref string) bool { return commit(ref) != "" || fetched(ref) != "" }
	const main, master = "refs/heads/main", "refs/heads/master"
	switch name, found := strings.CutPrefix(readIn(w.common, "refs/remotes/origin/HEAD"), "ref: refs/remotes/origin/"); {
	case found:
		c.defaultBranch = "refs/heads/" + strings.TrimSpace(name)
	case !exists(master):
		c.defaultBranch = main
	case !exists(main):
		c.defaultBranch = master
	}
	if c.branch != "" && c.defaultBranch != "" && c.branch == fetched(c.defaultBranch) { // as CI jobs check it out
		c.branch = c.defaultBranch
	}
	return c, c.branch != "" && c.branch != "refs/heads/.invalid"
}

// pathIn returns the path that follows a prefix in a file of dir, or "".
func pathIn(dir, name, prefix string) string {
	path, found := strings.CutPrefix(strings.TrimRight(readIn(dir, name), "\r\n"), prefix)
	if !found || path == "" {
		return ""
	}
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}

// readIn returns the beginning of a regular file, or "". It follows no link out of dir.
func readIn(dir, name string) string {
	g := gate{dir: dir, ask: func([]string) error { return os.ErrPermission }}
	file, err := g.Open(filepath.Join(dir, name))
	if err != nil {
		return ""
	}
	defer file.Close()
	text, _ := io.ReadAll(io.LimitReader(file, 1<<20))
	return string(text)
}

// hooksDir holds the guest's own .git/hooks.
const hooksDir = "/var/lib/ccloudvm-git-hooks"

// mountRepository gives the guests the project's repository, with hooks of their own: those that an
// install adds would fail on the host, which lacks their programs.
func (p *Project) mountRepository(machines []machine, o Options) {
	w := findWorkTree(p.Dir)
	p.mountCommon(w, machines, o)
	hooks := filepath.Join(w.common, "hooks")
	if target, _ := filepath.EvalSymlinks(hooks); w.top == "" || target != hooks || p.copied != "" {
		return
	}
	for i := range machines {
		m := &machines[i]
		// A VM of an earlier release may rely on the shared hooks.
		if r := p.vm(m.Name); r != nil && o.Request.Throwaway == nil && !slices.ContainsFunc(r.Project.Binds, func(b state.Bind) bool { return b.From == hooksDir }) {
			continue
		}
		mounts := m.Workload.Spec.VM.Mounts
		if at := slices.IndexFunc(mounts, func(m ccloudvm.Mount) bool { return inside(m.Path, hooks) && !m.ReadOnly }); at >= 0 {
			m.link.Binds = append(m.link.Binds, state.Bind{From: hooksDir, To: mounts[at].InGuest() + strings.TrimPrefix(hooks, mounts[at].Path), Copied: true})
		}
	}
}

// mountCommon mounts the repository of a linked worktree, if the user agrees. Without it, all but
// git works in the guest, so a refusal is no error.
func (p *Project) mountCommon(w workTree, machines []machine, o Options) {
	// The guest can rewrite .git, so the repository must name this worktree in turn.
	if p.copied != "" || w.own == "" || w.top != p.Dir || inside(p.Dir, w.common) || pathIn(w.own, "gitdir", "") != filepath.Join(p.Dir, ".git") {
		return
	}
	covers := func(m ccloudvm.Mount) bool { return inside(m.InGuest(), w.common) }
	if slices.ContainsFunc(machines[0].link.Applied.VM.Mounts, covers) {
		return
	}
	request := fmt.Sprintf("read and write the git repository %q, including its hooks", w.common)
	switch r := p.vm(machines[0].Name); {
	case r != nil && slices.Contains(r.Project.Granted, request):
	case r != nil && slices.ContainsFunc(except(r.Spec.VM.Mounts, r.Project.Applied.VM.Mounts), covers):
		return
	case !o.Offer("For git to work in this worktree's VM, the guest must "+request+".", r == nil):
		p.notes = append(p.notes, "git does not work in this worktree's VM: `ccloudvm up --trust` lets the guest "+request+".")
		return
	}
	for i := range machines {
		m := &machines[i]
		vm := &m.Workload.Spec.VM
		fast := slices.ContainsFunc(vm.Mounts, func(m ccloudvm.Mount) bool { return m.Virtiofs })
		vm.Mounts = append(vm.Mounts, ccloudvm.Mount{Tag: ccloudvm.PathTag + "git", Path: w.common, Virtiofs: fast})
		m.link.Applied.VM.Mounts, m.link.Granted = vm.Mounts, append(slices.Clone(m.link.Granted), request)
	}
}
