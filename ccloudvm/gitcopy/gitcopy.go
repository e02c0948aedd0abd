// Package gitcopy gives a guest a clone of a checkout instead of a mount, and takes its work back
// through a git remote (ADR 130). Of the host's directory it changes only that remote's
// configuration and refs, and the branch that Collect makes. The guest is not trusted: the host runs
// git in no directory that it names, and reads a file that it names only to compare it, and only
// inside the checkout.
package gitcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/templates"
)

// Copy is a guest's clone of a checkout.
type Copy struct {
	Dir      string `json:"dir"`       // the top of the host's checkout
	GuestDir string `json:"guest_dir"` // where that was when the copy was made
	Remote   string `json:"remote,omitempty"`
	// Sent is the id of a tree with the files that the guest began with; empty until it has them.
	Sent string `json:"sent,omitempty"`
	// Repository is the main checkout or the bare repository, if Dir is a linked worktree.
	Repository string `json:"repository,omitempty"`
	// Fetched maps ids in the guest to the commits that brought their work to the host, if these differ.
	Fetched map[string]string `json:"fetched,omitempty"`
	// Collected is the latest result of Collect since the copy was sent.
	Collected *Collected `json:"collected,omitempty"`
}

// Checkout returns Dir, or its repository if Dir was a worktree that has been removed.
func (c *Copy) Checkout() string {
	if _, err := os.Lstat(c.Dir + "/.git"); err != nil && c.Repository != "" {
		if _, err := os.Stat(c.Repository); err == nil {
			return c.Repository
		}
	}
	return c.Dir
}

// Guest runs commands; *guest.Client is one.
type Guest interface {
	Run(context.Context, guest.Command) error
}

// Top returns the top of the checkout that contains a directory.
func Top(ctx context.Context, dir string) (string, error) {
	return git(ctx, dir, "rev-parse", "--show-toplevel")
}

// command prepares git for a checkout. It runs no hook and no file system monitor, downloads
// nothing into a partial clone, and ignores the variables with which a calling hook selects a
// repository.
func command(ctx context.Context, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "git", slices.Concat([]string{"-C", dir, "-c", "core.hooksPath=" + os.DevNull, "-c", "core.fsmonitor="}, args)...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return name == "GIT_DIR" || name == "GIT_WORK_TREE" || name == "GIT_INDEX_FILE"
	})
	// Older versions of git lack the first variable. The guest's remote is a path.
	cmd.Env = append(cmd.Env, "GIT_NO_LAZY_FETCH=1", "GIT_ALLOW_PROTOCOL=file", "GIT_OPTIONAL_LOCKS=0")
	cmd.Stderr = &guest.Tail{}
	return cmd
}

// explain prefers a failed program's own words.
func explain(err error, stderr io.Writer) error {
	if said := fmt.Sprint(stderr); err != nil && said != "" {
		return errors.New(strings.ReplaceAll(said, "\n", " "))
	}
	return err
}

func git(ctx context.Context, dir string, args ...string) (string, error) {
	return output(command(ctx, dir, args...))
}

func output(cmd *exec.Cmd) (string, error) {
	out, err := cmd.Output()
	return strings.TrimSuffix(string(out), "\n"), explain(err, cmd.Stderr)
}

// gitWith is git with an input.
func gitWith(ctx context.Context, dir, input string, args ...string) (string, error) {
	cmd := command(ctx, dir, args...)
	cmd.Stdin = strings.NewReader(input)
	return output(cmd)
}

// resolve returns the id that a name stands for, or "".
func resolve(ctx context.Context, dir, name string) string {
	id, _ := git(ctx, dir, "rev-parse", "--quiet", "--verify", name)
	return id
}

// run calls a function in the guest. "send.files" is the function files of copy-send.sh.
func (c *Copy) run(ctx context.Context, g Guest, input io.Reader, out io.Writer, function string, args ...string) error {
	part, function, _ := strings.Cut(function, ".")
	common, err := templates.Read("ccloudvm/copy-common.sh")
	if err != nil {
		return err
	}
	script, err := templates.Read("ccloudvm/copy-" + part + ".sh")
	if err != nil {
		return err
	}
	var complaint guest.Tail
	argv := []string{"sh", "-c", common + script + "\n" + `"$action" "$@"`, "copy", function, c.GuestDir}
	err = g.Run(ctx, guest.Command{Argv: append(argv, args...), Stdin: input, Stdout: out, Stderr: &complaint})
	return cmp.Or(context.Cause(ctx), explain(err, &complaint))
}

// inGuest is run for a function that prints text.
func (c *Copy) inGuest(ctx context.Context, g Guest, input io.Reader, function string, args ...string) (string, error) {
	var out guest.Output
	err := c.run(ctx, g, input, &out, function, args...)
	if err == nil && out.Truncated {
		err = errors.New("the guest's repository has too many refs or changes")
	}
	return strings.TrimSuffix(out.String(), "\n"), err
}
