package gitcopy

import (
	"cmp"
	"context"
	"slices"
)

// defaultBranch gets work that Refresh finds before any Collect has named a branch.
const defaultBranch = "ccloudvm-work"

// Refresh makes the guest's copy equal to the checkout again, if that has changed since it was
// sent, or if the user has deleted the result's branch. Ignored files stay. It first collects the
// guest's work, and only reports behind unless the user has merged that work or has deleted its
// branch. No program should be writing to the copy. The caller must save c, even after an error.
func (c *Copy) Refresh(ctx context.Context, g Guest) (refreshed, behind bool, err error) {
	if c.Checkout() != c.Dir {
		return false, false, nil // the worktree is gone
	}
	s, err := readSource(ctx, c.Dir)
	if err != nil {
		return false, false, err
	}
	defer s.remove()
	last := *cmp.Or(c.Collected, &Collected{})
	deleted := last.Branch != "" && last.Commit != "" && last.Remote == c.Remote && resolve(ctx, c.Dir, "refs/heads/"+last.Branch) == ""
	if stamp, err := c.inGuest(ctx, g, nil, "send.stamp"); err != nil || stamp == s.stamp && !deleted {
		return false, false, err
	}
	h, err := c.harvest(ctx, g)
	if err != nil {
		return false, false, err
	}
	if h.work {
		discarded := deleted && last.Commit == c.Collected.Commit
		if m := planMerge(ctx, c.Dir, c.Collected.Commit, h); !m.merged && !discarded {
			return false, true, c.setBranch(ctx, cmp.Or(last.Branch, defaultBranch), m)
		}
	}
	// Edits that no branch has, as in a submodule, stay until a Collect has told the user about
	// them.
	other, err := c.lacking(ctx, h.all)
	if behind = slices.ContainsFunc(other, func(i item) bool { return !i.isDraft() && (i.kind == "edits" || i.kind == "staged") }); behind || err != nil {
		return false, behind, err
	}
	if h.work && !isAncestor(ctx, c.Dir, c.Collected.Commit, "HEAD") { // the next result takes resultRef
		prefix := "refs/remotes/" + c.Remote + "/"
		if _, err := git(ctx, c.Dir, "update-ref", "--no-deref", prefix+unused(c.refs(ctx, c.Remote), prefix, "ccloudvm-before-refresh"), c.Collected.Commit); err != nil {
			return false, false, err
		}
	}
	if _, err := c.rescue(ctx, g, h.all); err != nil {
		return false, false, err
	}
	// The guest's branches may now be rewound, and with them the remote's at the next fetch.
	if _, err := c.keepFetched(ctx, "before-refresh-"); err != nil {
		return false, false, err
	}
	if err := c.send(ctx, g, s, true, "again"); err != nil {
		return false, false, err
	}
	c.Collected = nil
	if last.Branch != "" && isAncestor(ctx, c.Dir, last.Tip, "HEAD") { // the next result can have its name
		c.Collected = &Collected{Remote: last.Remote, Branch: last.Branch, Tip: last.Tip}
	}
	return true, false, nil
}
