package instance

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// gitIdentity is the author of a user's commits.
type gitIdentity struct{ name, email string }

// gitFor returns the settings of an instance's git.
func (c Caller) gitFor(ctx context.Context, r *state.Record) guestos.Git {
	var checkout string
	if r.Copy != nil {
		checkout = r.Copy.Dir
	} else if r.Project != nil { // a throw-away VM has no Dir
		checkout = cmp.Or(r.Project.Dir, r.Project.GuestDir)
	}
	return guestos.Git{Config: c.gitIdentity(ctx, checkout).config(), OwnHooks: r.Project != nil && r.Copy == nil}
}

// gitIdentity reads the caller's git configuration as it applies in a checkout, or else the global
// one. The result is empty if there is none, or no git. Reading it runs no configured program.
func (c Caller) gitIdentity(ctx context.Context, checkout string) (identity gitIdentity) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, "git", "config", "--null", "--get-regexp", `^user\.(name|email)$`)
	// Unlike --global, this reads ~/.config/git/config even if ~/.gitconfig exists.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "GIT_DIR=") })
	cmd.Env = append(cmd.Env, "HOME="+c.Home, "XDG_CONFIG_HOME="+c.Getenv("XDG_CONFIG_HOME"), "GIT_CONFIG_NOSYSTEM=1")
	if cmd.Dir = checkout; !exists(checkout) {
		cmd.Dir, cmd.Env = "", append(cmd.Env, "GIT_DIR="+os.DevNull)
	}
	out, _ := cmd.Output()
	for entry := range strings.SplitSeq(string(out), "\x00") {
		switch key, value, _ := strings.Cut(entry, "\n"); key {
		case "user.name":
			identity.name = value
		case "user.email":
			identity.email = value
		}
	}
	return identity
}

// config returns the identity in the syntax of git-config(1), or "" if it is empty.
func (g gitIdentity) config() string {
	if g == (gitIdentity{}) {
		return ""
	}
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
	text := "# ccloudvm rewrites this file at each start. Override it with `git config --global`.\n"
	// The guest does not see the host's other worktrees, and git gc would forget them.
	text += "[gc]\n\tworktreePruneExpire = never\n[user]\n"
	for _, v := range [][2]string{{"name", g.name}, {"email", g.email}} {
		if v[1] != "" {
			text += "\t" + v[0] + ` = "` + escape.Replace(v[1]) + "\"\n"
		}
	}
	return text
}
