package gitcopy

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

// configure runs git config, and retries while another run holds the file's lock.
func (c *Copy) configure(ctx context.Context, args ...string) (err error) {
	for range 20 {
		if _, err = git(ctx, c.Checkout(), append([]string{"config", "--local"}, args...)...); err == nil || wait.Sleep(ctx, 50*time.Millisecond) != nil {
			break
		}
	}
	return err
}

func (c *Copy) url(ctx context.Context, remote string) string {
	url, _ := git(ctx, c.Checkout(), "config", "--get", "remote."+remote+".url") // there may be none
	return url
}

// refs lists what was fetched from a remote.
func (c *Copy) refs(ctx context.Context, remote string) []string {
	list, _ := git(ctx, c.Checkout(), "for-each-ref", "--format=%(refname)", "refs/remotes/"+remote+"/")
	return strings.Fields(list)
}

// unused returns the name, or else NAME-2 and so on, such that prefix+name is not taken.
func unused(taken []string, prefix, wanted string) string {
	name := wanted
	for n := 2; slices.Contains(taken, prefix+name); n++ {
		name = fmt.Sprint(wanted, "-", n)
	}
	return name
}

// Service returns the guest's command for upload-pack or receive-pack. A push needs the copy's own
// hook, whatever core.hooksPath says, and a small guest cannot hold large files in memory.
func (c *Copy) Service(name string) []string {
	return []string{"git", "-c", "core.hooksPath=" + c.GuestDir + "/.git/hooks", "-c", "core.bigFileThreshold=16m", name, c.GuestDir}
}

// FetchCommand returns the command with which the user fetches from the remote. By default, git
// would ask a submodule's server for commits that only the guest has, and fail.
func (c *Copy) FetchCommand() string {
	if _, err := os.Lstat(filepath.Join(c.Checkout(), ".gitmodules")); err == nil {
		return "git fetch --no-recurse-submodules"
	}
	return "git fetch"
}

// Register adds the guest's copy as a remote of the host's checkout. It takes the given name unless
// another remote has that, or has left refs under it. git reaches the copy by running a program
// with upload-pack or receive-pack, and the URL.
func (c *Copy) Register(ctx context.Context, name, url, program string) error {
	if common, err := gitPath(ctx, c.Checkout(), "--git-common-dir"); err == nil {
		if c.Repository = strings.TrimSuffix(common, "/.git"); c.Repository == c.Dir {
			c.Repository = ""
		}
	}
	if c.Remote == "" || !slices.Contains([]string{"", url}, c.url(ctx, c.Remote)) {
		c.Remote = name
		for n := 2; c.url(ctx, c.Remote) != url && (c.url(ctx, c.Remote) != "" || len(c.refs(ctx, c.Remote)) > 0); n++ {
			c.Remote = fmt.Sprint(name, "-", n)
		}
	}
	for _, setting := range [][2]string{
		{"url", url}, {"uploadpack", program + " upload-pack"}, {"receivepack", program + " receive-pack"},
		{"fetch", "+refs/heads/*:refs/remotes/" + c.Remote + "/*"},
		{"tagOpt", "--no-tags"},       // the guest must not name the host's commits
		{"skipDefaultUpdate", "true"}, // `git fetch --all` would fail while the VM is stopped
	} {
		if err := c.configure(ctx, "--replace-all", "--", "remote."+c.Remote+"."+setting[0], setting[1]); err != nil {
			return err
		}
	}
	return nil
}

// KeepFetched gives a second name to the fetched commits that only the remote's branches have, and
// returns these names. After the guest is rewound, the next fetch replaces those branches.
func (c *Copy) KeepFetched(ctx context.Context) (kept []string, err error) {
	return c.keepFetched(ctx, "before-restore-")
}

func (c *Copy) keepFetched(ctx context.Context, occasion string) (kept []string, err error) {
	if c.Remote == "" {
		return nil, nil
	}
	prefix, taken := "refs/remotes/"+c.Remote+"/", c.refs(ctx, c.Remote)
	for _, ref := range taken {
		only, err := git(ctx, c.Checkout(), "rev-list", "--max-count=1", ref, "--not", "--branches", "--tags", "--glob="+prefix+"ccloudvm-*", "--")
		if err != nil {
			return kept, err
		}
		if only == "" {
			continue
		}
		name := unused(taken, prefix, item{kind: occasion + strings.TrimPrefix(ref, prefix), dir: "/"}.label())
		if _, err := git(ctx, c.Checkout(), "update-ref", "--no-deref", prefix+name, ref); err != nil {
			return kept, err
		}
		kept, taken = append(kept, c.Remote+"/"+name), append(taken, prefix+name)
	}
	return kept, nil
}

// Unregister removes the remote if it still has that URL. Refs stay if no local branch has their
// commits. A failure leaves only a remote that says that its VM is gone.
func (c *Copy) Unregister(ctx context.Context, url string) {
	if c.Remote == "" || c.url(ctx, c.Remote) != url {
		return
	}
	_ = c.configure(ctx, "--remove-section", "remote."+c.Remote)
	for _, ref := range c.refs(ctx, c.Remote) {
		if other, err := git(ctx, c.Checkout(), "rev-list", "--max-count=1", ref, "--not", "--branches", "--tags", "--"); err == nil && other == "" {
			_, _ = git(ctx, c.Checkout(), "update-ref", "--no-deref", "-d", ref)
		}
	}
}
