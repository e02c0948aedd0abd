package gitcopy

import (
	"context"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// Branch returns the branch of a checkout, or "" if its HEAD is detached.
func Branch(ctx context.Context, dir string) (string, error) {
	return git(ctx, dir, "branch", "--show-current")
}

// GuestBranch is [Branch] for the guest's copy.
func (c *Copy) GuestBranch(ctx context.Context, g Guest) (string, error) {
	var out guest.Tail
	err := g.Run(ctx, guest.Command{Argv: []string{"git", "-C", c.GuestDir, "branch", "--show-current"}, Stdout: &out})
	return strings.TrimSpace(out.LastLine()), err
}

// HasUncommitted reports whether git status lists any file of a checkout.
func HasUncommitted(ctx context.Context, dir string) bool {
	status, _ := git(ctx, dir, "--no-optional-locks", "status", "--porcelain", "--untracked-files=normal")
	return status != ""
}

// HasFiles reports whether git tracks a file below a directory, so that a copy has that directory.
func HasFiles(ctx context.Context, dir string) bool {
	return command(ctx, dir, "ls-files", "--error-unmatch", ".").Run() == nil
}

// Unmerged counts the commits of the last [Copy.Collect] that a branch of the host lacks.
func (c *Copy) Unmerged(ctx context.Context, branch string) int {
	if c.Collected == nil || c.Collected.Commit == "" {
		return 0
	}
	count, _ := git(ctx, c.Checkout(), "rev-list", "--count", "--ignore-missing", c.Collected.Commit, "--not", branch, "--")
	n, _ := strconv.Atoi(count)
	return n
}

// ResultIsEdited reports whether the user has committed on the branch of the last [Copy.Collect],
// and has not merged that.
func (c *Copy) ResultIsEdited(ctx context.Context) bool {
	if c.Collected == nil || c.Collected.Branch == "" {
		return false
	}
	tip := resolve(ctx, c.Checkout(), "refs/heads/"+c.Collected.Branch)
	return tip != "" && tip != c.Collected.Tip && !isAncestor(ctx, c.Checkout(), tip, "HEAD")
}
