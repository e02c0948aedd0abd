package gitcopy

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Work is what only the guest has.
type Work []item

// item is an object in one of the guest's repositories, as state in copy-state.sh lists it.
type item struct {
	kind    string // ref, stash, detached, edits, staged, lfs, sent or head
	id      string // of the commit or tag that holds the work; several items may share it
	name    string // of a ref, or of a changed file
	content string // if not empty, the id of a file or an LFS object; a host with that needs no more
	other   string // if not empty, the id of another object that is enough for the host
	dir     string // relative to the copy's top, or absolute for a work tree outside it
	place   string // dir as an absolute path
}

// isDraft reports whether the item is a file that the host may still have: one that was uncommitted
// when the host sent it, or one that no repository tracks.
func (i item) isDraft() bool { return i.kind != "lfs" && i.content != "" }

// ids returns the objects of which the host needs one.
func (i item) ids() []string {
	return slices.DeleteFunc([]string{i.id, i.content, i.other}, func(id string) bool { return id == "" })
}

// branch returns the item's name if it is a branch that `git fetch` gets.
func (i item) branch() (string, bool) {
	name, found := strings.CutPrefix(i.name, "refs/heads/")
	return name, found && i.kind == "ref" && i.dir == "."
}

func (i item) String() string {
	quote := func(text string) string { return strconv.Quote(clip.Bytes(text, 300, "…")) }
	what := map[string]string{"stash": "a stash", "detached": "a detached commit", "lfs": "an LFS object", "ref": quote(i.name)}[i.kind]
	if name, found := strings.CutPrefix(i.name, "refs/heads/"); found {
		what = "commits on " + quote(name)
	}
	switch i.kind {
	case "edits", "sent":
		return "an uncommitted change to " + quote(path.Join(i.place, i.name))
	case "staged":
		return "a staged change to " + quote(path.Join(i.place, i.name))
	}
	return what + " in " + quote(i.place)
}

var unusual = lazyregexp.New(`[^A-Za-z0-9_]+`)

// label returns a name for the host's ref that gets the item.
func (i item) label() string {
	what := i.kind
	if i.kind == "ref" {
		what = strings.TrimPrefix(strings.TrimPrefix(i.name, "refs/"), "heads/")
	}
	if !path.IsAbs(i.dir) {
		what = i.dir + "-" + what
	}
	return clip.Bytes(unusual.ReplaceAllString("ccloudvm-"+what, "-"), 200, "")
}

// OnBranches reports whether `git fetch` gets all of the work.
func (w Work) OnBranches() bool {
	return !slices.ContainsFunc(w, func(i item) bool { _, is := i.branch(); return !is })
}

// String names the first few pieces of work, with their paths.
func (w Work) String() string {
	const most = 5
	var names []string
	for n, i := range w {
		if len(names) == most {
			return fmt.Sprintf("%s; and %d more", strings.Join(names, "; "), len(w)-n)
		}
		if name := i.String(); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, "; ")
}

var (
	itemLine      = lazyregexp.New(`^(ref|stash|detached|edits|staged|lfs|sent|head)\t([0-9a-f]{40}|[0-9a-f]{64})\t([^\t]*)\t([0-9a-f]{40}|[0-9a-f]{64}|)(?: ([0-9a-f]{40}|[0-9a-f]{64}))?$`)
	objectID      = lazyregexp.New(`^([0-9a-f]{40}|[0-9a-f]{64})$`)
	errUnexpected = errors.New("the guest's git gives an unexpected answer")
)

// unquote decodes a path that git may have quoted.
func unquote(name string) string {
	if plain, err := strconv.Unquote(name); err == nil && name[0] == '"' {
		return plain
	}
	return name
}

// state returns all that the guest has which may be work.
func (c *Copy) state(ctx context.Context, g Guest) (w Work, err error) {
	if _, err := git(ctx, c.Checkout(), "rev-parse", "--git-dir"); err != nil {
		return nil, err
	}
	state, err := c.inGuest(ctx, g, nil, "state.state", c.Sent)
	if err != nil {
		return nil, err
	}
	var dir, place string
	for line := range strings.SplitSeq(state, "\n") {
		if rest, found := strings.CutPrefix(line, "in\t"); found {
			if dir, place = rest, rest; !path.IsAbs(dir) {
				place = path.Join(c.GuestDir, dir)
			}
			continue
		}
		found := itemLine.FindStringSubmatch(line)
		if found == nil || dir == "" {
			return nil, errUnexpected
		}
		i := item{kind: found[1], id: found[2], name: found[3], content: found[4], other: found[5], dir: dir, place: place}
		i.name = unquote(i.name)
		w = append(w, i)
	}
	return w, nil
}

// Unfetched compares the guest's copy with the host's checkout.
func (c *Copy) Unfetched(ctx context.Context, g Guest) (Work, error) {
	w, err := c.survey(ctx, g)
	if err != nil {
		return nil, err
	}
	return c.lacking(ctx, w)
}

// survey is state for a guest whose disk may be full.
func (c *Copy) survey(ctx context.Context, g Guest) (w Work, err error) {
	err = c.sparing(ctx, g, func(g Guest) error { w, err = c.state(ctx, g); return err })
	return w, err
}

// inMemory is a guest whose git keeps new objects in the named directory of /dev/shm.
type inMemory struct {
	Guest
	dir string
}

func (g inMemory) Run(ctx context.Context, c guest.Command) error {
	c.Argv = append([]string{"env", "CCLOUDVM_SPARE=" + g.dir}, c.Argv...)
	return g.Guest.Run(ctx, c)
}

// sparing repeats failed work without writing to the guest's disk, which may be full.
func (c *Copy) sparing(ctx context.Context, g Guest, work func(Guest) error) error {
	err := work(g)
	if err == nil || ctx.Err() != nil {
		return err
	}
	g = inMemory{g, "ccloudvm-" + rand.Text()}
	if work(g) == nil {
		err = nil
	}
	_, _ = c.inGuest(ctx, g, nil, "collect.release") // or else the next boot does it
	return err
}

// Rescue fetches all work into refs of the remote, and returns their names. It succeeds only if the
// host then has everything.
func (c *Copy) Rescue(ctx context.Context, g Guest) (refs []string, err error) {
	all, err := c.survey(ctx, g)
	if err != nil {
		return nil, err
	}
	return c.rescue(ctx, g, all)
}

// rescue is Rescue for a known state.
func (c *Copy) rescue(ctx context.Context, g Guest, all Work) (refs []string, err error) {
	w, err := c.lacking(ctx, all)
	if err != nil || len(w) == 0 {
		return nil, err
	}
	for _, i := range w {
		if name, is := i.branch(); is {
			refs = append(refs, c.Remote+"/"+name)
		}
	}
	// Branches come first. They may hold other work, or replace a ref that held it.
	if len(refs) > 0 {
		if err := c.fetch(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", w, err)
		}
		if w, err = c.lacking(ctx, all); err != nil || len(w) == 0 {
			return refs, err
		}
	}
	more, err := c.fetchLoose(ctx, g, w)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", w, err)
	}
	if w, err = c.lacking(ctx, w); err == nil && len(w) > 0 {
		err = fmt.Errorf("git has not fetched %s", w)
	}
	if err != nil {
		return nil, err
	}
	return append(refs, more...), nil
}

// fetchLoose fetches each of the work's objects into a new ref, and returns the names of these refs.
func (c *Copy) fetchLoose(ctx context.Context, g Guest, w Work) (refs []string, err error) {
	// The commit of a work tree's drafts is on top of the one with the guest's own changes.
	drafts, above := make(map[string][]string), make(map[[2]string]string)
	for _, i := range w {
		if i.isDraft() {
			drafts[i.id], above[[2]string{i.kind, i.dir}] = append(drafts[i.id], i.content), i.id
		}
	}
	taken, prefix := c.refs(ctx, c.Remote), "refs/remotes/"+c.Remote+"/"
	var kept Work
	var requests, refspecs []string
	seen := make(map[string]bool)
	for _, i := range w {
		if seen[i.id] || !i.isDraft() && above[[2]string{i.kind, i.dir}] != "" {
			continue
		}
		seen[i.id] = true
		name := unused(taken, prefix, i.label())
		source := "refs/ccloudvm/kept/" + name
		taken, refs, kept = append(taken, prefix+name), append(refs, c.Remote+"/"+name), append(kept, i)
		requests = append(requests, strings.Join([]string{source, i.id, i.dir, strings.Join(drafts[i.id], " ")}, "\t"))
		refspecs = append(refspecs, source+":"+prefix+name)
	}
	answer, err := c.inGuest(ctx, g, strings.NewReader(lines(requests)), "state.keep")
	if err != nil {
		return nil, err
	}
	ids := strings.Fields(answer)
	if len(ids) != len(kept) || slices.ContainsFunc(ids, func(id string) bool { return !objectID.MatchString(id) }) {
		return nil, errUnexpected
	}
	if err := c.fetch(ctx, refspecs...); err != nil {
		return nil, err
	}
	fetched := make(map[string]string)
	for n, i := range kept {
		fetched[i.id] = ids[n]
	}
	for n, i := range w {
		switch top := above[[2]string{i.kind, i.dir}]; {
		case i.isDraft() || i.kind == "lfs": // the commit stands for these files only now
			w[n].id = fetched[i.id]
		case top != "":
			c.remember(i.id, fetched[top])
		default:
			c.remember(i.id, fetched[i.id])
		}
	}
	return refs, nil
}

// remember notes the commit that has brought the work of one of the guest's objects.
func (c *Copy) remember(id, commit string) {
	if id != commit {
		fetched := map[string]string{} // the record of a clone shares the old map
		maps.Copy(fetched, c.Fetched)
		fetched[id], c.Fetched = commit, fetched
	}
}

// fetch fetches refspecs from the guest, or its branches if there are none.
func (c *Copy) fetch(ctx context.Context, refspecs ...string) error {
	_, err := git(ctx, c.Checkout(), append([]string{"fetch", "--quiet", "--no-tags", "--no-prune", "--no-write-fetch-head", "--no-auto-gc", "--no-recurse-submodules", "--", c.Remote}, refspecs...)...)
	return err
}
