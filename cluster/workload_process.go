package cluster

import (
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

func (s WorkloadSpec) validateProcess(problems *Problems) {
	problems.AddIf(len(s.Command) == 0 || s.Command[0] == "", "command", "a process needs a command, such as [sleep, 1h]")
	problems.AddIf(s.Image != "" && !validImage(s.Image),
		"image", "%q is not the name of an image; `ciao list images` shows them, and without one a process sees the programs of its node", s.Image)
	problems.AddIf(len(s.Entrypoint) > 0, "entrypoint", "is for containers; a process runs its command")
	problems.AddIf(s.NewPrivileges, "new_privileges", "is for containers; a process that switches users needs privileged: true")
	problems.AddIf(s.Pull != "", "pull", "is for containers")
	problems.AddIf(!processUser.MatchString(s.User), "user", "%q is neither the name of a user nor UID or UID:GID", s.User)
	if user, _, _ := strings.Cut(s.User, ":"); !s.Privileged && slices.Contains([]string{"root", "0"}, user) {
		problems.Add("user", "only a privileged process runs as root; use another user, or set privileged: true")
	}
	problems.AddIf(!cleanPath(s.Directory), "directory", "%q is not an absolute path without . and ..", s.Directory)
}

// processUser is a name (useradd(8)), or numbers as the kernel has them.
var processUser = lazyregexp.New(`^([a-z_][a-z0-9_-]{0,31}|(0|[1-9][0-9]{0,8})(:(0|[1-9][0-9]{0,8}))?)$`)

func cleanPath(name string) bool {
	return path.IsAbs(name) && path.Clean(name) == name && !strings.ContainsRune(name, 0) && len(name) <= 4096
}
