package instance

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"time"
)

// gitIdentity is the author of a user's commits.
type gitIdentity struct{ name, email string }

// gitIdentity reads the caller's global git configuration and the files that it includes. The
// result is empty if there is none, or no git.
func (c Caller) gitIdentity(ctx context.Context) (identity gitIdentity) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, "git", "config", "--null", "--get-regexp", `^user\.(name|email)$`)
	// Unlike --global, this reads ~/.config/git/config even if ~/.gitconfig exists.
	cmd.Env = append(os.Environ(), "HOME="+c.Home, "XDG_CONFIG_HOME="+c.Getenv("XDG_CONFIG_HOME"), "GIT_CONFIG_NOSYSTEM=1", "GIT_DIR="+os.DevNull)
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
