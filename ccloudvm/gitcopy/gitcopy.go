// Package gitcopy gives a guest a clone of a checkout instead of a mount, and takes its work back
// through a git remote (ADR 130). Of the host's directory it changes only that remote's
// configuration and refs. The guest is not trusted: the host runs git in no directory that it
// names, and reads a file that it names only to compare a hash, and only inside the checkout.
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
}

// Guest runs commands; *guest.Client is one.
type Guest interface {
	Run(context.Context, guest.Command) error
}

// Top returns the top of the checkout that contains a directory.
func Top(ctx context.Context, dir string) (string, error) {
	return git(ctx, dir, "rev-parse", "--show-toplevel")
}

// command prepares git for a checkout. It runs no hook and no file system monitor, and ignores the
// variables with which a calling hook selects a repository.
func command(ctx context.Context, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "git", slices.Concat([]string{"-C", dir, "-c", "core.hooksPath=" + os.DevNull, "-c", "core.fsmonitor="}, args)...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return name == "GIT_DIR" || name == "GIT_WORK_TREE" || name == "GIT_INDEX_FILE"
	})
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

// inGuest calls a function of copy.sh, and returns its output.
func (c *Copy) inGuest(ctx context.Context, g Guest, input io.Reader, function string, args ...string) (string, error) {
	script, err := templates.Read("ccloudvm/copy.sh")
	if err != nil {
		return "", err
	}
	var out guest.Output
	var complaint guest.Tail
	err = g.Run(ctx, guest.Command{Argv: slices.Concat([]string{"sh", "-c", script, "copy", function, c.GuestDir}, args), Stdin: input, Stdout: &out, Stderr: &complaint})
	if err == nil && out.Truncated {
		err = errors.New("the guest's repository has too many refs or changes")
	}
	return strings.TrimSuffix(out.String(), "\n"), cmp.Or(context.Cause(ctx), explain(err, &complaint))
}
